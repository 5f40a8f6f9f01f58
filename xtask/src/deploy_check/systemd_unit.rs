//! Parses the parts of a systemd unit and its environment file that define what runs.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};

/// A unit's settings in file order. A name may occur more than once.
pub(crate) struct Unit {
    settings: Vec<(String, String)>,
}

impl Unit {
    pub(crate) fn parse(text: &str) -> Result<Unit> {
        let mut settings = Vec::new();
        for line in content_lines(text).filter(|line| !line.starts_with('[')) {
            let (name, value) =
                line.split_once('=').with_context(|| format!("cannot parse {line:?}"))?;
            settings.push((name.trim().to_owned(), value.trim().to_owned()));
        }
        Ok(Unit { settings })
    }

    /// Returns the value of a setting that must occur exactly once.
    pub(crate) fn only(&self, wanted: &str) -> Result<&str> {
        match self.all(wanted)[..] {
            [value] => Ok(value),
            _ => bail!("the unit must have one {wanted}="),
        }
    }

    /// Returns all values of a setting.
    pub(crate) fn all(&self, wanted: &str) -> Vec<&str> {
        self.settings.iter().filter(|(name, _)| name == wanted).map(|it| &*it.1).collect()
    }

    /// The command line.
    pub(crate) fn command(&self) -> Result<Vec<String>> {
        let line = self.only("ExecStart")?;
        if line.contains(['"', '\'', '$', '%', '\\']) || !line.starts_with('/') {
            bail!("ExecStart={line} has syntax that is not supported by this check");
        }
        Ok(line.split_whitespace().map(str::to_owned).collect())
    }
}

/// Parses an environment file as systemd does. Supports only unquoted values and values that are
/// entirely in double quotes.
pub(crate) fn environment(text: &str) -> Result<BTreeMap<String, String>> {
    let mut variables = BTreeMap::new();
    for line in content_lines(text) {
        let (name, value) =
            line.split_once('=').with_context(|| format!("cannot parse {line:?}"))?;
        let quoted = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
        let value = quoted.unwrap_or(value);
        if value.contains(['"', '\'', '\\']) {
            bail!("{line:?} has quotes that are not supported by this check");
        }
        variables.insert(name.to_owned(), value.to_owned());
    }
    Ok(variables)
}

fn content_lines(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with(['#', ';']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_and_settings_are_parsed() {
        let unit = "[Service]\n# why\nExecStart=/bin/p --a b\nUser=u\nProtect=1\nProtect=2\n";
        let unit = Unit::parse(unit).unwrap();
        assert_eq!(unit.command().unwrap(), ["/bin/p", "--a", "b"]);
        assert_eq!(unit.only("User").unwrap(), "u");
        assert!(unit.only("Protect").is_err());
        assert!(unit.only("Group").is_err());
    }

    #[test]
    fn an_environment_file_is_read_as_systemd_does() {
        let read = environment("#[Member]\nA=\"b c\"\nD=e=f\n\n").unwrap();
        let expected =
            [("A", "b c"), ("D", "e=f")].map(|(name, value)| (name.into(), value.into()));
        assert_eq!(read, BTreeMap::from(expected));
        assert!(environment("A=\"b\" \"c\"").is_err());
        assert!(environment("no variable").is_err());
    }
}
