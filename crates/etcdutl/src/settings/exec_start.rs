//! Takes etcd's flags from the common forms of `ExecStart=`: the program itself, or a shell that only sets `GOMAXPROCS`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

/// Where systemd looks for a program without a path.
const SEARCH_PATH: [&str; 4] = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin"];
/// With any of these, a shell does more than to start one program.
const SHELL_SYNTAX: [char; 12] = [';', '&', '|', '<', '>', '`', '(', '*', '?', '~', '\\', '\n'];

type Variables = BTreeMap<String, String>;

/// `command` is as `systemctl show` prints it, with one space between the arguments. A variable whose value is unknown
/// stays as it is. Returns `None` for any other form.
pub(super) fn flags(command: &str, variables: &Variables) -> Option<Vec<String>> {
    let words = match Vec::from_iter(command.split(' '))[..] {
        [shell, "-c", ref script @ ..] if matches!(file_name(shell), "sh" | "bash") => {
            let is_prefix = |word: &&&str| match word.strip_prefix("GOMAXPROCS=") {
                Some(value) => value == "$(nproc)" || value.parse::<u32>().is_ok(),
                None => **word == "exec",
            };
            let words = script.iter().skip_while(is_prefix).flat_map(|it| expand(it, variables));
            let script = Some(Vec::from_iter(words).join(" "));
            shlex::split(&script.filter(|it| !it.contains(SHELL_SYNTAX))?)?
        }
        ref words => words.iter().flat_map(|word| expand(word, variables)).collect(),
    };
    let (program, flags) = words.split_first()?;
    let is_etcd = matches!(file_name(program), "etcd" | "etcd-server") && !program.contains('=');
    (is_etcd && !is_script(program)).then(|| flags.to_vec())
}

/// Expands `$NAME` and `${NAME}` as systemd does.
fn expand(word: &str, variables: &Variables) -> Vec<String> {
    let is_name = |name: &&str| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '_');
    let Some(name) = word.strip_prefix('$').filter(is_name) else {
        let replace =
            |word: String, (name, it): (_, &String)| word.replace(&format!("${{{name}}}"), it);
        return vec![variables.iter().fold(word.to_owned(), replace)];
    };
    match variables.get(name) {
        Some(value) => shlex::split(value).unwrap_or_else(|| vec![word.to_owned()]),
        // systemd sets these by itself.
        None if name.ends_with("_DIRECTORY") || name == "HOME" => vec![word.to_owned()],
        None => Vec::new(),
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

fn is_script(program: &str) -> bool {
    let file = SEARCH_PATH.iter().find_map(|it| File::open(Path::new(it).join(program)).ok());
    let mut start = [0; 2];
    file.is_some_and(|mut file| file.read_exact(&mut start).is_ok()) && start == *b"#!"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_forms_are_read_and_others_are_not() {
        let variables =
            [("DIR", "/d"), ("ARGS", "-a -b")].map(|(name, it)| (name.into(), it.into()));
        let variables = Variables::from(variables);
        for (command, expected) in [
            ("/x/etcd $ARGS $UNSET -c=${DIR}/e", Some("-a|-b|-c=/d/e")),
            ("/x/etcd -a  -b", Some("-a||-b")),
            ("/x/etcd -a $STATE_DIRECTORY -b ${HOME}", Some("-a|$STATE_DIRECTORY|-b|${HOME}")),
            ("/bin/bash -c GOMAXPROCS=$(nproc) /x/etcd -c=\"${DIR}\" $ARGS", Some("-c=/d|-a|-b")),
            ("/bin/sh -c exec /x/etcd -a $DIR/e", Some("-a|$DIR/e")),
            ("/bin/sh -c ETCD_DATA_DIR=/srv/etcd /x/etcd", None),
            ("/bin/sh -c cd /srv && /x/etcd", None),
            ("/bin/sh -c /x/etcd -a $(cat file)", None),
            ("/usr/bin/docker run etcd", None),
        ] {
            let found = flags(command, &variables).map(|it| it.join("|"));
            assert_eq!(found.as_deref(), expected, "{command}");
        }
    }
}
