//! Which files of a crate import which, read from their text: enough to see circles, without a compiler.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// A module's path within its crate: empty for the root.
type Module = Vec<String>;

/// Files that import each other in a circle may be at most so many.
const CIRCLE_MAX: usize = 3;

/// What is wrong with a crate's wings, one sentence each. A wing is a folder directly in `src`, or a file there.
///
/// - No circle of imports may go through a folder and anything outside it: otherwise nobody can say which is the lower one.
/// - A circle among files has at most three of them.
pub fn faults(src: &Path) -> Vec<String> {
    let imports = imports(&read_modules(src));
    let wing = |module: &Module| module.first().cloned().unwrap_or_default();
    let folders: BTreeSet<String> = imports.keys().filter(|module| module.len() > 1).map(wing).collect();

    let mut between: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut within: BTreeMap<String, BTreeMap<Module, BTreeSet<Module>>> = BTreeMap::new();
    for (module, used) in &imports {
        let (inside, outside): (Vec<_>, Vec<_>) = used.iter().partition(|used| wing(used) == wing(module));
        between.entry(wing(module)).or_default().extend(outside.into_iter().map(wing));
        within.entry(wing(module)).or_default().insert(module.clone(), inside.into_iter().cloned().collect());
    }

    let mut faults = Vec::new();
    for circle in circles(&between) {
        if circle.len() > CIRCLE_MAX || circle.iter().any(|wing| folders.contains(wing)) {
            let arrows = imports.iter().flat_map(|(module, used)| used.iter().map(move |used| (module, used)));
            let arrows = arrows.filter(|(module, used)| {
                wing(module) != wing(used) && circle.contains(&wing(module)) && circle.contains(&wing(used))
            });
            let arrows: Vec<String> =
                arrows.take(30).map(|(module, used)| format!("{} uses {}", module.join("/"), used.join("/"))).collect();
            faults.push(format!("{} import each other: {}", circle.join(", "), arrows.join("; ")));
        }
    }
    for files in within.values() {
        for circle in circles(files).into_iter().filter(|circle| circle.len() > CIRCLE_MAX) {
            let files: Vec<String> = circle.iter().map(|module| module.join("/")).collect();
            faults.push(format!("{} files import each other: {}", files.len(), files.join(", ")));
        }
    }
    faults
}

/// The text of every module that is not a test's.
fn read_modules(src: &Path) -> BTreeMap<Module, Vec<Token>> {
    let (mut modules, mut folders) = (BTreeMap::new(), vec![(src.to_owned(), Module::new())]);
    while let Some((folder, module)) = folders.pop() {
        for entry in std::fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_stem().unwrap().to_string_lossy().into_owned();
            if name == "tests" || name == "generated" {
                continue;
            }
            let mut inner = module.clone();
            if path.is_dir() {
                inner.push(name);
                folders.push((path, inner));
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let is_folders_own = name == "mod" || module.is_empty() && (name == "lib" || name == "main");
                if !is_folders_own {
                    inner.push(name);
                }
                modules.insert(inner, without_tests(tokens(&std::fs::read_to_string(&path).unwrap())));
            }
        }
    }
    modules
}

/// Which modules each one uses.
fn imports(modules: &BTreeMap<Module, Vec<Token>>) -> BTreeMap<Module, BTreeSet<Module>> {
    let mut paths: BTreeMap<&Module, Vec<Use>> = BTreeMap::new();
    for (module, tokens) in modules {
        let found = uses(tokens).into_iter().filter_map(|found| {
            let path = absolute(module, &found.path, modules)?;
            Some(Use { path, ..found })
        });
        paths.insert(module, found.collect());
    }
    // Where a name leads that a module only passes on.
    let passed_on: BTreeMap<(&Module, &str), &Module> = paths
        .iter()
        .flat_map(|(module, uses)| uses.iter().filter(|found| found.is_public).map(|found| (*module, &found.path)))
        .filter_map(|(module, path)| Some(((module, path.last()?.as_str()), path)))
        .collect();
    let resolve = |path: &Module| {
        let mut path = path.clone();
        for _ in 0..8 {
            let known = (0..=path.len()).rev().find(|&known| modules.contains_key(&path[..known]))?;
            let (module, rest) = (path[..known].to_vec(), &path[known..]);
            match rest.first().and_then(|name| passed_on.get(&(&module, name.as_str()))) {
                Some(further) if **further != path => path = [further, &rest[1..]].concat(),
                Some(_) | None => return Some(module),
            }
        }
        None
    };
    let mut imports = BTreeMap::new();
    for (module, uses) in &paths {
        let shows_own = |found: &Use, used: &Module| found.is_public && used.starts_with(module);
        let used = uses.iter().filter_map(|found| resolve(&found.path).filter(|used| !shows_own(found, used)));
        imports.insert((*module).clone(), used.filter(|used| used != *module).collect());
    }
    imports
}

/// A path as the crate's root sees it; none where it leads to another crate.
fn absolute(module: &Module, path: &[String], modules: &BTreeMap<Module, Vec<Token>>) -> Option<Module> {
    let (first, rest) = path.split_first()?;
    match first.as_str() {
        "crate" => Some(rest.to_vec()),
        "self" => Some([module, rest].concat()),
        "super" => {
            let ups = path.iter().take_while(|part| *part == "super").count();
            Some([&module[..module.len().checked_sub(ups)?], &path[ups..]].concat())
        }
        _ => {
            let child = [&module[..], std::slice::from_ref(first)].concat();
            modules.contains_key(&child).then(|| [module, path].concat())
        }
    }
}

/// A path that a module names.
struct Use {
    path: Module,
    /// Whether others can use the name by way of this module.
    is_public: bool,
}

fn uses(tokens: &[Token]) -> Vec<Use> {
    let (mut found, mut at) = (Vec::new(), 0);
    while at < tokens.len() {
        let Token::Word(word) = &tokens[at] else {
            at += 1;
            continue;
        };
        if word == "use" {
            let end =
                tokens[at..].iter().position(|token| *token == Token::Sign(';')).map_or(tokens.len(), |end| at + end);
            let before = at.checked_sub(1).map(|before| &tokens[before]);
            let is_public = before.is_some_and(|before| {
                *before == Token::Sign(')') || matches!(before, Token::Word(word) if word == "pub")
            });
            for path in tree(&tokens[at + 1..end]) {
                found.push(Use { path, is_public });
            }
            at = end;
        } else {
            let mut path = vec![word.clone()];
            while let [Token::Sign(':'), Token::Sign(':'), Token::Word(next), ..] = &tokens[at + 1..] {
                path.push(next.clone());
                at += 3;
            }
            if path.len() > 1 {
                found.push(Use { path, is_public: false });
            }
            at += 1;
        }
    }
    found
}

/// The paths of a `use`, braces taken apart.
fn tree(tokens: &[Token]) -> Vec<Module> {
    let (mut paths, mut prefixes, mut path) = (Vec::new(), Vec::new(), Module::new());
    let mut renamed = false;
    for token in tokens.iter().chain([&Token::Sign(',')]) {
        match token {
            Token::Word(word) if word == "as" => renamed = true,
            Token::Word(_) if renamed => {}
            Token::Word(word) => path.push(word.clone()),
            Token::Sign('{') => prefixes.push(path.clone()),
            Token::Sign(sign @ (',' | '}')) => {
                let prefix = prefixes.last().cloned().unwrap_or_default();
                if path.len() > prefix.len() {
                    paths.push(path);
                }
                if *sign == '}' {
                    prefixes.pop();
                }
                path = prefixes.last().cloned().unwrap_or_default();
                renamed = false;
            }
            Token::Sign(_) => {}
        }
    }
    paths
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Word(String),
    Sign(char),
}

/// Words and signs, without comments, texts and numbers.
fn tokens(text: &str) -> Vec<Token> {
    let (mut tokens, mut rest) = (Vec::new(), text);
    while let Some(first) = rest.chars().next() {
        let length = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if let Some(raw) = rest.strip_prefix("r#\"") {
            3 + raw.find("\"#").map_or(raw.len(), |end| end + 2)
        } else if first == '"' {
            let mut escaped = false;
            let end = rest[1..].find(|sign| {
                let ends = sign == '"' && !escaped;
                escaped = sign == '\\' && !escaped;
                ends
            });
            end.map_or(rest.len(), |end| end + 2)
        } else if rest.starts_with("'\\") {
            3 + rest[3..].find('\'').map_or(0, |end| end + 1)
        } else if first == '\'' && rest.chars().nth(2) == Some('\'') {
            2 + rest.chars().nth(1).map_or(0, char::len_utf8)
        } else if first.is_alphanumeric() || first == '_' {
            let end = rest.find(|sign: char| !sign.is_alphanumeric() && sign != '_').unwrap_or(rest.len());
            tokens.push(Token::Word(rest[..end].to_owned()));
            end
        } else {
            if !first.is_whitespace() {
                tokens.push(Token::Sign(first));
            }
            first.len_utf8()
        };
        rest = &rest[length..];
    }
    tokens
}

/// Leaves out what is built for tests only.
fn without_tests(tokens: Vec<Token>) -> Vec<Token> {
    let text = |token: &Token| match token {
        Token::Word(word) => word.clone(),
        Token::Sign(sign) => sign.to_string(),
    };
    let (mut kept, mut at) = (Vec::new(), 0);
    while at < tokens.len() {
        let attribute: String = tokens[at..].iter().take(7).map(text).collect();
        if attribute != "#[cfg(test)]" {
            kept.push(tokens[at].clone());
            at += 1;
            continue;
        }
        let mut depth = 0;
        at += 7;
        while at < tokens.len() {
            let token = &tokens[at];
            at += 1;
            match token {
                Token::Sign('{') => depth += 1,
                Token::Sign('}') if depth == 1 => break,
                Token::Sign('}') => depth -= 1,
                Token::Sign(';') if depth == 0 => break,
                Token::Sign(_) | Token::Word(_) => {}
            }
        }
    }
    kept
}

/// Groups of which each member leads to each other one.
fn circles<T: Ord + Clone>(arrows: &BTreeMap<T, BTreeSet<T>>) -> Vec<Vec<T>> {
    let reached = |from: &T| {
        let (mut reached, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(at) = next.pop() {
            next.extend(arrows.get(at).into_iter().flatten().filter(|to| reached.insert((*to).clone())));
        }
        reached
    };
    let reached: BTreeMap<&T, BTreeSet<T>> = arrows.keys().map(|from| (from, reached(from))).collect();
    let mut circles = BTreeSet::new();
    for (from, to) in &reached {
        let circle: Vec<T> =
            to.iter().filter(|to| reached.get(to).is_some_and(|back| back.contains(from))).cloned().collect();
        if circle.len() > 1 {
            circles.insert(circle);
        }
    }
    circles.into_iter().collect()
}

#[test]
fn imports_are_found_in_text() {
    let text = r#"
        //! use crate::comment;
        use std::fmt;
        pub use crate::a::{self, B as C, d::{E, F}};
        pub(crate) use super::g::H;
        fn f() -> crate::i::J { let _ = ("crate::k", '"', 'x', "\"crate::l"); m::n::<u8>() }
        #[cfg(test)]
        mod tests { use crate::o; }
        use self::p::Q;
    "#;
    let found = uses(&without_tests(tokens(text)));
    let found: Vec<(String, bool)> = found.into_iter().map(|found| (found.path.join("::"), found.is_public)).collect();
    let expected = [
        ("std::fmt", false),
        ("crate::a::self", true),
        ("crate::a::B", true),
        ("crate::a::d::E", true),
        ("crate::a::d::F", true),
        ("super::g::H", true),
        ("crate::i::J", false),
        ("m::n", false),
        ("self::p::Q", false),
    ];
    assert_eq!(found, expected.map(|(path, is_public)| (path.to_owned(), is_public)));
}

#[test]
fn circles_are_found() {
    let arrows = [("a", "b"), ("b", "c"), ("c", "a"), ("c", "d"), ("d", "d"), ("e", "a")];
    let mut of: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (from, to) in arrows {
        of.entry(from).or_default().insert(to);
    }
    assert_eq!(circles(&of), [vec!["a", "b", "c"]]);
}
