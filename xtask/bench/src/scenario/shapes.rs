//! The `shapes` scenario: loads whose cost can grow with the clients times the data, or with
//! distance. Each has fresh members, and checks its answers.

mod stage;
mod resume;
mod ranges;
mod reconnect;
mod distant;

use anyhow::{Result, ensure};

use crate::load::crowd;
use crate::outcome::Measured;
use crate::program::Program;
use crate::run_config::RunConfig;
use ranges::Query;
use reconnect::Tokens;
use resume::Prefix;
use stage::{Route, Stage};

#[derive(Clone, Copy)]
enum Shape {
    Resume(Prefix),
    Range(Query),
    Logins,
    Restart(Tokens),
    Distant,
}

const LOADS: [(&str, Shape, Route); 16] = [
    ("resume, quiet prefixes", Shape::Resume(Prefix::Own), Route::Direct),
    ("resume, quiet prefixes, proxy", Shape::Resume(Prefix::Own), Route::Proxy),
    ("resume, medium prefix", Shape::Resume(Prefix::Medium), Route::Direct),
    ("resume, large prefix", Shape::Resume(Prefix::Large), Route::Direct),
    ("resume, busy prefix", Shape::Resume(Prefix::Busy), Route::Direct),
    ("keys only, sorted", Shape::Range(Query::SortedKeys), Route::Direct),
    ("keys only, in a txn", Shape::Range(Query::KeysInTxn), Route::Direct),
    ("sorted by value", Shape::Range(Query::ByValue), Route::Direct),
    ("aged list", Shape::Range(Query::List), Route::Direct),
    ("aged list, streamed", Shape::Range(Query::StreamedList), Route::Direct),
    ("aged list, proxy", Shape::Range(Query::List), Route::Proxy),
    ("logins", Shape::Logins, Route::Direct),
    ("distant members", Shape::Distant, Route::Direct),
    ("restart", Shape::Restart(Tokens::Simple), Route::Direct),
    ("restart, JWT", Shape::Restart(Tokens::Jwt), Route::Direct),
    ("restart, proxy", Shape::Restart(Tokens::Simple), Route::Proxy),
];

pub(crate) fn loads() -> Vec<&'static str> {
    LOADS.iter().map(|(name, ..)| *name).collect()
}

/// Runs each selected load once.
pub(crate) async fn run(program: &Program, config: &RunConfig) -> Result<Measured> {
    crowd::raise_file_limit()?;
    ensure!(config.keys >= 2000, "the shapes need --keys of at least 2000");
    let mut measured = Vec::new();
    for (name, shape, route) in LOADS.into_iter().filter(|(name, ..)| config.selects(name)) {
        let stage = Stage { program, config, route };
        let figures = match shape {
            Shape::Resume(prefix) => resume::run(stage, prefix).await?,
            Shape::Range(query) => ranges::run(stage, query).await?,
            Shape::Logins => reconnect::logins(stage).await?,
            Shape::Restart(tokens) => reconnect::restart(stage, tokens).await?,
            Shape::Distant => distant::run(stage).await?,
        };
        ensure!(figures.get("failed") == Some(0.0), "requests failed: {figures}");
        measured.push((name, figures));
    }
    Ok(measured)
}
