//! The simulator as a program of the copy. Unlike `kontiki sim`, it needs no build of the server.
//!
//!     seeds COUNT        prints the first seeds of `kontiki sim --from 0`
//!     run PROFILE SEED   fails if this run violates a property
//!     lesson FILE        the same for a lesson, whether it still reaches its marks or not

use kontiki_sim::{Lesson, Order, Profile, VariedSeeds};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let order = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["seeds", count] => {
            VariedSeeds::new(0, Profile::Default).take(count.parse()?).for_each(|seed| println!("{seed}"));
            return Ok(());
        }
        ["run", profile, seed] => Order { seed: seed.parse()?, profile: profile.to_owned(), script: None, planted: 0 },
        ["lesson", file] => std::fs::read_to_string(file)?.parse::<Lesson>()?.order(),
        _ => return Err("unknown arguments".into()),
    };
    kontiki_sim::run(&order, None)?.failure.map_or(Ok(()), |failure| Err(failure.to_string().into()))
}
