//! Writes the results into a Markdown file between two markers, and keeps the text around them.

mod targets;
pub(crate) mod results;
mod baseline;
pub(crate) mod table;
pub(crate) mod interfaces;
mod paired_test;
pub(crate) mod verdict;

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::report::results::Results;

const BEGIN: &str = "<!-- Written by `cargo xtask bench --results`: begin -->";
const END: &str = "<!-- Written by `cargo xtask bench --results`: end -->";

/// Writes the results into the file. Creates the file if it is missing.
pub(crate) fn write(path: &Path, results: &Results) -> Result<()> {
    let before = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            format!("# Results\n\n{BEGIN}\n{END}\n")
        }
        Err(error) => return Err(error).with_context(|| format!("reading {}", path.display())),
    };
    let after = replace(&before, &page(results)?)
        .with_context(|| format!("{} stays as it was", path.display()))?;
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory)?;
    }
    fs::write(path, after).with_context(|| format!("writing {}", path.display()))
}

/// Replaces the text between the markers with `content`.
fn replace(text: &str, content: &str) -> Result<String> {
    if text.matches(BEGIN).count() != 1 || text.matches(END).count() != 1 {
        bail!("the text must have exactly one line {BEGIN} and one line {END}");
    }
    let (before, rest) = text.split_once(BEGIN).context("the begin marker is missing")?;
    let Some((_, after)) = rest.split_once(END) else {
        bail!("the markers are in the wrong order")
    };
    Ok(format!("{before}{BEGIN}\n\n{}\n\n{END}{after}", content.trim()))
}

fn page(results: &Results) -> Result<String> {
    let mut page = String::new();
    writeln!(page, "Machine: {}", results.machine)?;
    writeln!(page, "\nTaken: {}, by `{}`\n", results.date, results.command)?;
    for program in &results.programs {
        writeln!(page, "- *{}*: {}", program.label, program.version)?;
    }
    writeln!(page, "\nRatios are of medians; from and to are the least and the greatest ratio of")?;
    writeln!(page, "two runs that followed each other, and stand in parentheses below.")?;
    for (title, targets) in table::targets(results) {
        writeln!(page, "\n## {title}\n\n{targets}")?;
    }
    writeln!(page, "\n## Everything\n\n{}", table::all_loads(results))?;
    for table in table::others(results).into_iter().chain(interfaces::table(results)) {
        writeln!(page, "\n{table}")?;
    }
    if !results.notes.is_empty() {
        writeln!(page, "\n## Not measured\n")?;
    }
    for note in &results.notes {
        writeln!(page, "- {note}")?;
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::results::tests::results;

    #[test]
    fn text_around_the_markers_is_kept() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("new/RESULTS.md");
        write(&path, &results(&[(20.0, 10.0)]))?;
        let first = fs::read_to_string(&path)?;
        fs::write(&path, format!("Before.\n{first}After.\n"))?;
        write(&path, &results(&[(50.0, 10.0)]))?;
        let text = fs::read_to_string(&path)?;
        assert!(text.starts_with("Before.\n# Results\n"));
        assert!(text.ends_with(&format!("{END}\nAfter.\n")));
        assert!(text.contains("5.00") && !text.contains("2.00"));
        Ok(())
    }

    #[test]
    fn missing_misordered_or_repeated_markers_are_rejected() {
        for text in [
            "prose".to_owned(),
            format!("{BEGIN}\n"),
            format!("{END}\n{BEGIN}\n"),
            format!("{BEGIN}\n{BEGIN}\n{END}\n"),
        ] {
            assert!(replace(&text, "words").is_err(), "{text}");
        }
    }
}
