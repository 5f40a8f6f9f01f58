//! `cargo xtask bench`: benchmarks this server, optionally alternating with another etcd.
//!
//! Clients and servers share the machine, so only ratios within one invocation are meaningful. The
//! tables also report the clients' own CPU usage.

mod program;
mod resource_usage;
mod machine;
mod copies;
mod figures;
mod client;
mod syncs;
mod cluster;
mod api_server;
mod load;
mod run_config;
mod outcome;
mod profiler;
mod scenario;
mod schedule;
mod comparison;
mod progress;
mod report;
mod arguments;

use std::io::Write;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use clap::Parser;

use arguments::Arguments;
use program::Program;
use progress::Progress;
use report::results::{ProgramInfo, Results};
use run_config::Purpose;
use schedule::{Schedule, Step};

/// A fast allocator leaves more CPU time to the servers.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    // Reads the baseline first, so that a bad file fails now and not after an hour of runs.
    let baseline = arguments.baseline.as_deref().map(Results::read).transpose()?;
    let programs = arguments.programs();
    let mut results = Results::new(programs.iter().map(describe).collect::<Result<_>>()?);
    results.date = humantime::format_rfc3339_seconds(std::time::SystemTime::now()).to_string();
    results.machine = machine::describe();
    results.command = arguments::portable_command_line(std::env::args().skip(1));
    let schedule = arguments.schedule(&mut results.notes)?;
    let failed = run(schedule, &programs, &mut results).await?;
    show(&results, baseline.as_ref(), &arguments)?;
    if arguments.compare {
        let verdict = report::verdict::describe(&results, &arguments.judged()?);
        writeln!(std::io::stdout(), "\n{verdict}")?;
    }
    if let Some(path) = &arguments.json {
        results.write(path)?;
    }
    if let Some(path) = &arguments.results {
        report::write(path, &results)?;
    }
    match failed {
        0 => Ok(()),
        failed => bail!("{failed} runs failed"),
    }
}

fn describe(program: &Program) -> Result<ProgramInfo> {
    Ok(ProgramInfo { label: program.label.clone(), version: program.version()? })
}

/// Runs all steps, continuing after failures. Returns the number of failed steps.
async fn run(mut schedule: Schedule, programs: &[Program], results: &mut Results) -> Result<usize> {
    let mut progress = Progress::new()?;
    progress
        .log(&format!("It will take about {}.", progress::format_duration(schedule.remaining())))?;
    let mut failed = 0;
    while let Some(step) = schedule.next() {
        let program = &programs[step.program];
        let name = name(&step, program);
        progress.begin(&name, step.estimate, schedule.remaining());
        let begin = Instant::now();
        let outcome = step.scenario.run(program, &step.config, &progress.step).await;
        schedule.update_estimates(&step, begin.elapsed());
        match outcome {
            Ok(outcome) => {
                results.add(step.program, outcome);
                progress.log(&format!("{name}: {}", progress::format_duration(begin.elapsed())))?;
            }
            Err(error) => {
                let note = format!("{name} failed: {error:#}");
                progress.log(&note)?;
                results.notes.push(note);
                failed += 1;
            }
        }
    }
    progress.end()?;
    Ok(failed)
}

fn name(step: &Step, program: &Program) -> String {
    let purpose = match step.config.purpose {
        Purpose::Measure => "",
        Purpose::CountSyncs => ", counting syncs",
        Purpose::CountCopies => ", counting copies",
        Purpose::Profile(_) => ", with perf",
    };
    let load = match &step.config.loads[..] {
        [load] => format!(" ({load})"),
        _ => String::new(),
    };
    format!("{}{load} {} on {}{purpose}", step.scenario.name(), step.run, program.label)
}

fn show(results: &Results, baseline: Option<&Results>, arguments: &Arguments) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(out, "{}", results.machine)?;
    for program in &results.programs {
        writeln!(out, "{}: {}", program.label, program.version)?;
    }
    // The targets are relative to etcd, not to another build.
    let targets =
        report::table::targets(results).filter(|_| !arguments.compare).map(|(_, table)| table);
    let all_loads = Some(report::table::all_loads(results)).filter(|table| !table.is_empty());
    let tables = [all_loads, report::table::others(results), report::interfaces::table(results)];
    for table in targets.chain(tables.into_iter().flatten()) {
        writeln!(out, "\n{table}")?;
    }
    if let Some(baseline) = baseline {
        writeln!(out, "\nThen: {}", baseline.date)?;
        match report::table::baseline(baseline, results) {
            Some(table) => writeln!(out, "{table}")?,
            None => writeln!(out, "The baseline has no load in common with this run.")?,
        }
    }
    for note in &results.notes {
        writeln!(out, "\n{note}")?;
    }
    out.flush().context("writing the tables")
}
