//! Runs fuzz targets on random mutations of their corpora, with stable Rust. Unlike libFuzzer, it does not measure coverage.
//!
//! Usage: `cargo run -p tenure-fuzz --example mutate SEED RUNS TARGET...`

use std::error::Error;
use std::fs;
use std::panic::catch_unwind;
use std::path::Path;

use rand::prelude::*;

/// Syntax, and values at the edges of their types.
const WORDS: [&str; 30] = [
    "\0",
    "\n",
    "\r",
    "\t",
    " ",
    "\"",
    "'",
    "\\",
    "#",
    "=",
    ": ",
    "- ",
    ".",
    ",",
    "[",
    "{",
    "$",
    "&a ",
    "*a",
    "é",
    "😀",
    "\u{85}",
    "\u{2028}",
    "\u{feff}",
    "\\ud800",
    "-0",
    "1e999",
    "9223372036854775807",
    "-9223372036854775808",
    "18446744073709551615",
];

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [seed, runs, targets @ ..] = &args[..] else {
        return Err("usage: mutate SEED RUNS TARGET...".into());
    };
    let fuzz = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz").canonicalize()?;
    for target in targets {
        let files = fs::read_dir(fuzz.join("corpus").join(target))?;
        let mut corpus = files.map(|file| fs::read(file?.path())).collect::<Result<Vec<_>, _>>()?;
        corpus.sort();
        let mut rng = StdRng::seed_from_u64(seed.parse()?);
        for run in 0..runs.parse::<u64>()? {
            let input = mutated(&corpus, &mut rng);
            if catch_unwind(|| tenure_fuzz::run(target, &input)).is_err() {
                let folder = fuzz.join("artifacts").join(target);
                let path = folder.join(format!("crash-{seed}-{run}"));
                fs::create_dir_all(folder)?;
                fs::write(&path, input)?;
                return Err(format!("{target} panicked with {}", path.display()).into());
            }
        }
        println!("{target}: no finding in {runs} runs");
    }
    Ok(())
}

fn mutated(corpus: &[Vec<u8>], rng: &mut StdRng) -> Vec<u8> {
    let [input, other] = [(); 2].map(|()| corpus.choose(rng).expect("each target has a corpus"));
    let mut input = input.clone();
    for _ in 0..1 << rng.random_range(0..4) {
        let at = rng.random_range(0..=input.len());
        let len_max = 1 << rng.random_range(0..7);
        let len = rng.random_range(1..=len_max);
        let piece = |of: &[u8], from: usize| of[from..of.len().min(from + len)].to_vec();
        let (removed_len, inserted) = match rng.random_range(0..7) {
            0 => (1, vec![rng.random()]),
            1 => (1, vec![input.get(at).unwrap_or(&0) ^ (1_u8 << rng.random_range(0..8))]),
            2 => (len, Vec::new()),
            3 => (0, piece(&input, at).repeat(1 << rng.random_range(0..8))),
            4 => (0, piece(other, rng.random_range(0..=other.len()))),
            _ => (rng.random_range(0..2), WORDS[rng.random_range(0..WORDS.len())].into()),
        };
        input.splice(at..input.len().min(at + removed_len), inserted);
    }
    input
}
