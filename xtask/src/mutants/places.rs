//! Finds the places in a source file that can be changed, and the changes to try at each.

use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::spanned::Spanned as _;
use syn::visit::{self, Visit};
use syn::{
    Arm, Attribute, BinOp, Block, Expr, GenericArgument, Item, Pat, PathArguments, ReturnType, Stmt, Type, UnOp,
};

/// One change of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The function, with its type.
    pub function: String,
    /// The line in the source file.
    pub line: usize,
    /// What is changed, as people read it: `a < b` becomes `a <= b`.
    pub text: String,
    /// The bytes that are changed.
    pub from: usize,
    /// The end of these bytes.
    pub to: usize,
    pub kind: Kind,
}

/// How a change is written into the source, so that it can be switched on while the program runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The expression is replaced by this one.
    Instead(String),
    /// The statement is left out.
    Without,
    /// The function returns this value at once.
    Return(String),
    /// The arm of a `match` is left out.
    Arm,
}

/// All changes to try in this file.
pub fn find(source: &str) -> Result<Vec<Change>, syn::Error> {
    let file = syn::parse_file(source)?;
    let mut finder = Finder::default();
    finder.visit_file(&file);
    Ok(finder.changes)
}

#[derive(Default)]
struct Finder {
    /// The type whose functions are visited.
    of: String,
    function: String,
    changes: Vec<Change>,
}

impl Finder {
    fn add(&mut self, place: &impl syn::spanned::Spanned, text: String, kind: Kind) {
        let span = place.span();
        let (line, range) = (span.start().line, span.byte_range());
        let function = self.function.clone();
        self.changes.push(Change { function, line, text, from: range.start, to: range.end, kind });
    }

    fn instead(&mut self, expression: &Expr, other: &str) {
        let text = format!("`{}` becomes `{}`", short(expression), shorten(other));
        self.add(expression, text, Kind::Instead(other.to_owned()));
    }

    /// A condition is always true, or always false.
    fn decided(&mut self, condition: &Expr, values: &[bool]) {
        if has_let(condition) || matches!(condition, Expr::Lit(_)) || is_planted(condition) {
            return;
        }
        for value in values {
            self.instead(condition, &value.to_string());
        }
    }

    fn body(&mut self, signature: &syn::Signature, block: &Block) {
        let Some(first) = block.stmts.first() else { return };
        let span = first.span();
        let whole = block.stmts.iter().map(|statement| statement.to_token_stream().to_string()).collect::<String>();
        let others = |value: &String| whole.replace(' ', "") != value.replace(' ', "");
        for value in values(&signature.output).into_iter().filter(others) {
            let text = match value.as_str() {
                "" => "does nothing".to_owned(),
                value => format!("returns `{value}` at once"),
            };
            let (line, at) = (signature.ident.span().start().line, span.byte_range().start);
            let function = self.function.clone();
            self.changes.push(Change { function, line, text, from: at, to: at, kind: Kind::Return(value) });
        }
    }

    fn in_function(&mut self, signature: &syn::Signature, block: &Block) {
        if signature.constness.is_some() {
            return;
        }
        let name = signature.ident.to_string();
        let name = if self.of.is_empty() { name } else { format!("{}::{name}", self.of) };
        let outer = std::mem::replace(&mut self.function, name);
        self.body(signature, block);
        self.visit_block(block);
        self.function = outer;
    }
}

impl<'ast> Visit<'ast> for Finder {
    fn visit_item(&mut self, item: &'ast Item) {
        let attributes: &[Attribute] = match item {
            Item::Fn(item) => &item.attrs,
            Item::Impl(item) => &item.attrs,
            Item::Mod(item) => &item.attrs,
            Item::Trait(item) => &item.attrs,
            _ => return, // constants and types are evaluated by the compiler
        };
        if !only_for_tests(attributes) {
            visit::visit_item(self, item);
        }
    }

    fn visit_item_fn(&mut self, item: &'ast syn::ItemFn) {
        let outer = std::mem::take(&mut self.of);
        self.in_function(&item.sig, &item.block);
        self.of = outer;
    }

    fn visit_item_trait(&mut self, item: &'ast syn::ItemTrait) {
        let outer = std::mem::replace(&mut self.of, item.ident.to_string());
        for item in &item.items {
            if let syn::TraitItem::Fn(function) = item
                && let Some(block) = &function.default
            {
                self.in_function(&function.sig, block);
            }
        }
        self.of = outer;
    }

    fn visit_item_impl(&mut self, item: &'ast syn::ItemImpl) {
        let of_trait = item.trait_.as_ref().and_then(|(_, path, _)| path.segments.last());
        if of_trait.is_some_and(|name| name.ident == "Debug") {
            return; // for developers alone
        }
        let name = match &*item.self_ty {
            Type::Path(path) => path.path.segments.last().map(|last| last.ident.to_string()),
            _ => None,
        };
        let outer = std::mem::replace(&mut self.of, name.unwrap_or_default());
        for item in &item.items {
            if let syn::ImplItem::Fn(function) = item
                && !only_for_tests(&function.attrs)
            {
                self.in_function(&function.sig, &function.block);
            }
        }
        self.of = outer;
    }

    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        match statement {
            Stmt::Expr(expression, Some(_)) if can_be_left_out(expression) => {
                self.add(statement, format!("without `{}`", short(expression)), Kind::Without);
            }
            Stmt::Local(local) if only_for_tests(&local.attrs) => return,
            Stmt::Item(_) => {}
            _ => {}
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_expr(&mut self, expression: &'ast Expr) {
        match expression {
            // What follows from a planted bug is no part of the product.
            Expr::If(branch) if needs_planted(&branch.cond) => {
                return branch.else_branch.iter().for_each(|(_, other)| self.visit_expr(other));
            }
            Expr::If(branch) if is_planted(&branch.cond) => return self.visit_block(&branch.then_branch),
            _ if is_planted(expression) => return,
            Expr::Binary(binary) => {
                if let BinOp::And(_) | BinOp::Or(_) = binary.op {
                    let neutral = matches!(binary.op, BinOp::And(_));
                    self.decided(&binary.left, &[neutral]);
                    self.decided(&binary.right, &[neutral]);
                } else {
                    for operator in others(&binary.op) {
                        let mut changed = binary.clone();
                        changed.op = operator;
                        self.instead(expression, &Expr::from(changed).to_token_stream().to_string());
                    }
                }
            }
            Expr::Unary(unary) if matches!(unary.op, UnOp::Not(_)) => {
                self.instead(expression, &unary.expr.to_token_stream().to_string());
            }
            Expr::If(branch) if !is_composed(&branch.cond) => self.decided(&branch.cond, &[true, false]),
            Expr::While(repeated) if !is_composed(&repeated.cond) => self.decided(&repeated.cond, &[false]),
            Expr::MethodCall(call) => {
                let other = match call.method.to_string().as_str() {
                    "min" => "max",
                    "max" => "min",
                    "any" => "all",
                    "all" => "any",
                    _ => "",
                };
                if !other.is_empty() && call.args.len() == 1 {
                    let mut changed = call.clone();
                    changed.method = syn::Ident::new(other, call.method.span());
                    self.instead(expression, &Expr::from(changed).to_token_stream().to_string());
                }
            }
            Expr::Match(choice) => {
                let rest = choice.arms.iter().position(|arm| matches!(arm.pat, Pat::Wild(_)) && arm.guard.is_none());
                for arm in &choice.arms[..rest.unwrap_or(0)] {
                    if arm.guard.is_none() {
                        self.add(&arm.pat, format!("without the arm `{}`", short(&arm.pat)), Kind::Arm);
                    }
                }
            }
            Expr::Repeat(repeat) => return self.visit_expr(&repeat.expr), // the length is a constant
            Expr::Const(_) => return,
            _ => {}
        }
        visit::visit_expr(self, expression);
    }

    fn visit_arm(&mut self, arm: &'ast Arm) {
        if let Some((_, guard)) = &arm.guard {
            if !is_composed(guard) {
                self.decided(guard, &[true, false]);
            }
            self.visit_expr(guard);
        }
        self.visit_expr(&arm.body);
    }

    // What the compiler evaluates stays as it is.
    fn visit_pat(&mut self, _: &'ast Pat) {}
    fn visit_type(&mut self, _: &'ast Type) {}
    fn visit_generic_argument(&mut self, _: &'ast GenericArgument) {}
    fn visit_attribute(&mut self, _: &'ast Attribute) {}
}

/// True for items that no user's build contains.
fn only_for_tests(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        let text = attribute.meta.to_token_stream().to_string();
        text == "test" || (text.starts_with("cfg") && (text.contains("test") || text.contains("planted")))
    })
}

/// True for conditions that only ask whether a bug is switched on, or whether it is not.
fn is_planted(condition: &Expr) -> bool {
    match condition {
        Expr::Unary(unary) => is_planted(&unary.expr),
        other => needs_planted(other),
    }
}

/// True for `planted(…)` and `planted(…) && …`, which are false unless a bug is switched on.
fn needs_planted(condition: &Expr) -> bool {
    match condition {
        Expr::Binary(both) if matches!(both.op, BinOp::And(_)) => {
            needs_planted(&both.left) || needs_planted(&both.right)
        }
        Expr::Call(call) => call.func.to_token_stream().to_string().ends_with("planted"),
        _ => false,
    }
}

/// A condition whose parts are changed one by one.
fn is_composed(condition: &Expr) -> bool {
    match condition {
        Expr::Binary(binary) => !others(&binary.op).is_empty() || matches!(binary.op, BinOp::And(_) | BinOp::Or(_)),
        Expr::Unary(unary) => matches!(unary.op, UnOp::Not(_)),
        Expr::Paren(inner) => is_composed(&inner.expr),
        _ => false,
    }
}

/// `if let` and its chains are no values.
fn has_let(condition: &Expr) -> bool {
    match condition {
        Expr::Let(_) => true,
        Expr::Binary(binary) => has_let(&binary.left) || has_let(&binary.right),
        _ => false,
    }
}

fn can_be_left_out(expression: &Expr) -> bool {
    match expression {
        Expr::Call(_) | Expr::MethodCall(_) | Expr::Assign(_) | Expr::Await(_) => true,
        Expr::Try(inner) => can_be_left_out(&inner.expr),
        Expr::Binary(binary) => !others(&binary.op).is_empty(),
        Expr::Return(value) => value.expr.is_none(),
        Expr::Continue(_) | Expr::Break(_) => true,
        _ => false,
    }
}

/// The operators that are easily confused with this one.
fn others(operator: &BinOp) -> Vec<BinOp> {
    let texts: &[&str] = match operator {
        BinOp::Eq(_) => &["!="],
        BinOp::Ne(_) => &["=="],
        BinOp::Lt(_) => &["<=", ">"],
        BinOp::Le(_) => &["<", ">"],
        BinOp::Gt(_) => &[">=", "<"],
        BinOp::Ge(_) => &[">", "<"],
        BinOp::Add(_) => &["-"],
        BinOp::Sub(_) => &["+"],
        BinOp::Mul(_) => &["+"],
        BinOp::Div(_) => &["*"],
        BinOp::Rem(_) => &["/"],
        BinOp::BitAnd(_) => &["|"],
        BinOp::BitOr(_) => &["&"],
        BinOp::Shl(_) => &[">>"],
        BinOp::Shr(_) => &["<<"],
        BinOp::AddAssign(_) => &["-="],
        BinOp::SubAssign(_) => &["+="],
        BinOp::MulAssign(_) => &["+="],
        BinOp::BitOrAssign(_) => &["&="],
        _ => &[],
    };
    texts.iter().map(|text| syn::parse_str(text).expect("an operator")).collect()
}

/// Values that a function with this result may return without any work. An empty text stands for no value.
fn values(output: &ReturnType) -> Vec<String> {
    match output {
        ReturnType::Default => vec![String::new()],
        ReturnType::Type(_, kind) => values_of(kind),
    }
}

fn values_of(kind: &Type) -> Vec<String> {
    let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
    let path = match kind {
        Type::Tuple(tuple) if tuple.elems.is_empty() => return texts(&["()"]),
        Type::Path(path) => &path.path,
        _ => return Vec::new(),
    };
    let Some(last) = path.segments.last() else { return Vec::new() };
    let arguments = match &last.arguments {
        PathArguments::AngleBracketed(arguments) => arguments.args.clone(),
        _ => Punctuated::new(),
    };
    match last.ident.to_string().as_str() {
        "bool" => texts(&["true", "false"]),
        "u8" | "u16" | "u32" | "u64" | "u128" | "usize" | "i32" | "i64" => texts(&["0", "1"]),
        "Option" => texts(&["None"]),
        "Vec" => texts(&["Vec::new()"]),
        "String" => texts(&["String::new()"]),
        "Result" => match arguments.first() {
            Some(GenericArgument::Type(inner)) => {
                values_of(inner).into_iter().map(|value| format!("Ok({value})")).collect()
            }
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

fn short(tokens: &impl ToTokens) -> String {
    shorten(&tokens.to_token_stream().to_string())
}

/// Text on one line, without the spaces that the parser puts between tokens.
fn shorten(text: &str) -> String {
    const LONGEST: usize = 90;
    let mut text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for (wide, close) in [
        (" . ", "."),
        (" (", "("),
        ("( ", "("),
        (" )", ")"),
        (" :: ", "::"),
        (" ,", ","),
        ("& ", "&"),
        (" ?", "?"),
        (" ;", ";"),
        ("! ", "!"),
        (" [", "["),
        ("[ ", "["),
        (" ]", "]"),
        (" <'", "<'"),
    ] {
        text = text.replace(wide, close);
    }
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{} …", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(source: &str) -> Vec<String> {
        find(source).unwrap().into_iter().map(|change| change.text).collect()
    }

    #[test]
    fn operators_conditions_statements_and_results_are_changed() {
        let found = texts("fn full(&self) -> bool { self.count(); self.len() >= LIMIT && !self.idle }");
        assert_eq!(
            found,
            [
                "returns `true` at once",
                "returns `false` at once",
                "without `self.count()`",
                "`self.len() >= LIMIT` becomes `true`",
                "`!self.idle` becomes `true`",
                "`self.len() >= LIMIT` becomes `self.len() > LIMIT`",
                "`self.len() >= LIMIT` becomes `self.len() < LIMIT`",
                "`!self.idle` becomes `self.idle`",
            ]
        );
    }

    #[test]
    fn tests_constants_and_patterns_stay_as_they_are() {
        assert!(texts("const A: u8 = 1 + 2; #[cfg(test)] mod tests { fn f() { g(); } }").is_empty());
        assert!(texts("const fn f(a: u8) -> bool { a == 1 } #[test] fn g() { f(); }").is_empty());
        assert_eq!(texts("fn f() -> A { if planted(X) { g(); } if !planted(Y) && a {} }"), ["`a` becomes `true`"]);
        assert!(texts("fn f() -> io::Result<()> { Ok(()) }").is_empty(), "it does nothing else");
        assert!(texts("fn f() -> &'static str { match x { 1 | 2 => \"\" } }").is_empty());
    }

    #[test]
    fn only_code_that_runs_without_planted_bugs_is_changed() {
        assert!(texts("fn f() -> A { if planted(X) && a < b { g(); } }").is_empty());
        assert_eq!(texts("fn f() -> A { if !planted(X) { g(); } else { h(); } }"), ["without `g()`"]);
        assert_eq!(texts("fn f() -> A { a || b && planted(X) }"), ["`a` becomes `false`"]);
    }

    #[test]
    fn an_arm_is_left_out_only_if_another_one_takes_its_place() {
        assert_eq!(texts("fn f() -> A { match x { 1 => a, _ => b } }"), ["without the arm `1`"]);
        assert!(texts("fn f() -> A { match x { B => a, C => b } }").is_empty());
    }
}
