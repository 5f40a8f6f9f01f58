//! Parses the parts of a Dockerfile that define the final image's contents.

use anyhow::{Context, Result, bail};

/// The last stage of a Dockerfile, and the `RUN` command that lays out the files it copies.
pub(crate) struct Dockerfile {
    /// The `RUN` command of the stage that the last stage copies from.
    pub(crate) layout: String,
    /// The `WORKDIR` of that command.
    pub(crate) layout_directory: String,
    /// The base image of the last stage.
    pub(crate) base: String,
    pub(crate) copies: Vec<CopyInstruction>,
    /// The ports of `EXPOSE`.
    pub(crate) ports: Vec<String>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CopyInstruction {
    pub(crate) from: String,
    pub(crate) to: String,
    /// The user and group of `--chown`; `None` means root.
    pub(crate) owner: Option<(u32, u32)>,
}

/// A build stage.
struct Stage<'t> {
    base: &'t str,
    name: Option<&'t str>,
    instructions: Vec<(&'t str, &'t str)>,
}

impl Dockerfile {
    pub(crate) fn parse(text: &str) -> Result<Dockerfile> {
        let lines = lines(text);
        let stages = stages(&lines)?;
        let last = stages.last().context("it has no stage")?;
        for (name, _) in &last.instructions {
            if ["USER", "ENTRYPOINT"].contains(name) {
                bail!("etcd's image has no {name}, and its users rely on that");
            }
        }
        let mut copies = Vec::new();
        let mut source = None;
        for (_, arguments) in last.instructions.iter().filter(|(name, _)| *name == "COPY") {
            let (stage, copied) = copy(arguments)?;
            copies.push(copied);
            source = Some(stage);
        }
        let source = source.context("the last stage copies nothing")?;
        let files = stages.iter().find(|stage| stage.name == Some(source));
        let files = files.with_context(|| format!("there is no stage {source}"))?;
        Ok(Dockerfile {
            layout: files.only("RUN")?.to_owned(),
            layout_directory: files.only("WORKDIR")?.to_owned(),
            base: last.base.to_owned(),
            copies,
            ports: last.only("EXPOSE")?.split_whitespace().map(str::to_owned).collect(),
        })
    }
}

impl<'t> Stage<'t> {
    /// Returns the arguments of an instruction that must occur exactly once.
    fn only(&self, wanted: &str) -> Result<&'t str> {
        let mut found = self.instructions.iter().filter(|(name, _)| *name == wanted);
        match (found.next(), found.next()) {
            (Some((_, arguments)), None) => Ok(arguments),
            _ => bail!("the stage from {} must have one {wanted}", self.base),
        }
    }
}

/// Joins continuation lines, and drops comments and empty lines.
fn lines(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut is_continuation = false;
    let trimmed = text.lines().map(str::trim);
    for line in trimmed.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (arguments, continues) = match line.strip_suffix('\\') {
            Some(arguments) => (arguments.trim_end(), true),
            None => (line, false),
        };
        match lines.last_mut().filter(|_| is_continuation) {
            Some(last) => last.extend([" ", arguments]),
            None => lines.push(arguments.to_owned()),
        }
        is_continuation = continues;
    }
    lines
}

fn stages(lines: &[String]) -> Result<Vec<Stage<'_>>> {
    let mut stages: Vec<Stage<'_>> = Vec::new();
    for line in lines {
        let (name, arguments) =
            line.split_once(' ').with_context(|| format!("cannot parse {line:?}"))?;
        let arguments = arguments.trim();
        if name == "FROM" {
            let (base, name) = match arguments.split_once(" AS ") {
                Some((base, name)) => (base, Some(name.trim())),
                None => (arguments, None),
            };
            stages.push(Stage { base, name, instructions: Vec::new() });
        } else {
            let stage = stages.last_mut().with_context(|| format!("{name} before FROM"))?;
            stage.instructions.push((name, arguments));
        }
    }
    Ok(stages)
}

/// Parses the arguments of `COPY` into the source stage and the rest.
fn copy(arguments: &str) -> Result<(&str, CopyInstruction)> {
    let (mut stage, mut owner, mut paths) = (None, None, Vec::new());
    for argument in arguments.split_whitespace() {
        if let Some(name) = argument.strip_prefix("--from=") {
            stage = Some(name);
        } else if let Some(name) = argument.strip_prefix("--chown=") {
            owner = Some(ids(name)?);
        } else if argument.starts_with("--") {
            bail!("COPY {argument} is not supported by this check");
        } else {
            paths.push(argument.to_owned());
        }
    }
    let stage = stage.with_context(|| format!("COPY {arguments} has no --from"))?;
    let [from, to] = <[String; 2]>::try_from(paths)
        .map_err(|paths| anyhow::anyhow!("COPY has {} paths instead of two", paths.len()))?;
    Ok((stage, CopyInstruction { from, to, owner }))
}

/// Parses `uid:gid`.
fn ids(arguments: &str) -> Result<(u32, u32)> {
    let (user, group) =
        arguments.split_once(':').with_context(|| format!("{arguments} has no group"))?;
    Ok((user.parse()?, group.parse()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "# A comment\nFROM a AS build\nRUN one \\\n && two\n\nFROM build AS files\n\
        WORKDIR /image\nRUN install x \\\n    y\nFROM base:tag\nCOPY --from=files /image/usr /usr\n\
        COPY --from=files --chown=1:2 /image/d /d\nWORKDIR /d\nEXPOSE 3 4\n\
        CMD [\"/usr/p\"]\n";

    #[test]
    fn the_last_stage_and_its_files_are_read() {
        let read = Dockerfile::parse(TEXT).unwrap();
        assert_eq!(read.layout, "install x y");
        assert_eq!(read.layout_directory, "/image");
        assert_eq!(read.base, "base:tag");
        assert_eq!(read.ports, ["3", "4"]);
        let copied = |from: &str, to: &str, owner| CopyInstruction {
            from: from.into(),
            to: to.into(),
            owner,
        };
        let expected = [copied("/image/usr", "/usr", None), copied("/image/d", "/d", Some((1, 2)))];
        assert_eq!(read.copies, expected);
    }

    #[test]
    fn a_forced_user_or_program_is_rejected() {
        for line in ["USER 1:2", "ENTRYPOINT [\"/usr/p\"]"] {
            assert!(Dockerfile::parse(&format!("{TEXT}{line}")).is_err());
        }
    }
}
