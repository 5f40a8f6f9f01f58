//! Makes man pages and shell completions from what the programs print.

use anyhow::{Result, ensure};

use super::file_tree::FileTree;
use super::programs::Programs;

/// Each program, its summary, and the commands that its help has no table for.
const PAGES: [(&str, &str, &[&str]); 3] = [
    ("etcd", "replicated key-value store", &["gateway start", "grpc-proxy start"]),
    ("etcdctl", "command line client for etcd", &["auth setup"]),
    ("etcdutl", "tool for data directories and snapshots of etcd", &[]),
];
/// Where Debian's shells look below `/usr/share`; `*` is the program.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "bash-completion/completions/*"),
    ("zsh", "zsh/vendor-completions/_*"),
    ("fish", "fish/vendor_completions.d/*.fish"),
];
/// Ends the search for commands if a help text is misread.
const MAX_COMMANDS: usize = 300;

/// Writes the files to `share`, which becomes `/usr/share`.
pub(super) fn write(programs: &Programs, version: &str, share: &FileTree) -> Result<()> {
    for (name, summary, unlisted) in PAGES {
        let mut page = format!(
            ".TH {} 1 \"\" \"etcd-rust {version}\"\n.nh\n.ad l\n.SH NAME\n{name} \\- {summary}\n",
            name.to_uppercase()
        );
        for (command, help) in help_texts(programs, name, unlisted)? {
            let title = if command == name { "DESCRIPTION" } else { &command };
            page += &format!(".SH {}\n{}", escape(title), roff(&help));
        }
        let file = format!("man/man1/{name}.1");
        share.write(&file, page)?;
        share.gzip(&file)?;
        for (shell, path) in COMPLETIONS {
            let script = match name {
                "etcd" => server_completion(shell, &programs.output("etcd --help")?),
                _ => programs.output(&format!("{name} completion {shell}"))?,
            };
            share.write(&path.replace('*', name), script)?;
        }
    }
    Ok(std::os::unix::fs::symlink("etcd.1.gz", share.path("man/man1/etcd-server.1.gz"))?)
}

/// Returns every command line of a program with its help, in sorted order.
fn help_texts(programs: &Programs, name: &str, unlisted: &[&str]) -> Result<Vec<(String, String)>> {
    let mut texts = Vec::new();
    let mut pending = vec![name.to_owned()];
    while let Some(command) = pending.pop() {
        ensure!(texts.len() < MAX_COMMANDS, "{name} lists commands without end: {command}");
        let help = match command.as_str() {
            // Only this command shows the global flags.
            "etcdctl options" => programs.output(&command)?,
            _ => programs.output(&format!("{command} --help"))?,
        };
        pending.extend(subcommands(&help).map(|word| format!("{command} {word}")));
        texts.push((command, help));
    }
    for command in unlisted.iter().map(|words| format!("{name} {words}")) {
        match programs.output(&format!("{command} --help")) {
            Ok(help) => texts.push((command, help)),
            Err(_) => say!("This build has no `{command}`; its man page leaves it out"),
        }
    }
    texts.sort();
    texts.dedup();
    Ok(texts)
}

fn is_command_table(heading: &str) -> bool {
    heading.ends_with("Commands:") || heading.ends_with(" commands")
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let paragraphs = help.split("\n\n").filter_map(|paragraph| paragraph.split_once('\n'));
    paragraphs
        .filter(|(heading, _)| is_command_table(heading))
        .flat_map(|(_, rows)| rows.lines())
        .filter_map(|row| row.strip_prefix("  ")?.split_whitespace().next())
}

/// Formats a help text: flags and commands become tagged paragraphs, other lines stay lines.
fn roff(help: &str) -> String {
    let mut text = String::new();
    let mut in_table = false;
    for line in help.lines() {
        let words = line.trim();
        if words.is_empty() {
            in_table = false;
            text += ".PP\n";
        } else if in_table || line.starts_with(' ') && words.starts_with('-') {
            let separator = if in_table { " " } else { "  " };
            let (tag, description) = words.split_once(separator).unwrap_or((words, ""));
            text += &format!(".TP\n\\fB{}\\fR\n", escape(tag));
            if !description.is_empty() {
                text += &format!("\\&{}\n", escape(description.trim()));
            }
        } else {
            in_table = is_command_table(line);
            // `\&` keeps a leading dot from starting a request.
            text += &format!("\\&{}\n.br\n", escape(words));
        }
    }
    text
}

fn escape(text: &str) -> String {
    text.replace('\\', "\\e").replace('-', "\\-").replace('\'', "\\(aq")
}

/// The server has no `completion` command, as in etcd. These scripts complete flags and files.
fn server_completion(shell: &str, help: &str) -> String {
    let listed = help.lines().filter_map(|line| line.strip_prefix("  --")?.split(' ').next());
    let mut names: Vec<_> = listed.chain(["config-file", "help", "version"]).collect();
    names.sort_unstable();
    names.dedup();
    let flags = names.join(" --");
    match shell {
        "bash" => format!("complete -o default -W '--{flags}' etcd\n"),
        "zsh" => format!("#compdef etcd\ncompadd -- --{flags}\n_files\n"),
        _ => format!("complete -c etcd -l {}\n", names.join(" -l ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rows_of_command_tables_are_commands() {
        let help = "Lease related commands\n\nUsage:\n  p [command]\n\nUtility commands\n  a  A\n\n\
                    Available Commands:\n  b-c B\n\nFlags:\n  -h, --help   help\n";
        assert_eq!(subcommands(help).collect::<Vec<_>>(), ["a", "b-c"]);
    }

    #[test]
    fn flags_become_tags_and_text_never_becomes_a_request() {
        assert_eq!(roff("  --a int   .b\\c"), ".TP\n\\fB\\-\\-a int\\fR\n\\&.b\\ec\n");
        assert_eq!(roff(".so x"), "\\&.so x\n.br\n");
    }

    #[test]
    fn the_servers_flags_are_completed() {
        assert_eq!(
            server_completion("bash", "Member:\n  --name 'a'\n    --not this\n"),
            "complete -o default -W '--config-file --help --name --version' etcd\n"
        );
    }
}
