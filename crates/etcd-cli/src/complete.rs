//! Computes shell completions: `PROGRAM __complete ARG...`.
//!
//! The protocol is that of Cobra, so that etcd's own completion scripts work too: one line for each
//! candidate, with a tab before its description, and a last line with a colon and a directive.

use icu_properties::CodePointMapData;
use icu_properties::props::{GeneralCategory, GeneralCategoryGroup};

use crate::command::{Action, Arguments, Program};
use crate::command_line::Invocation;
use crate::failure::print_error;
use crate::flag::{Candidates, Flag, HELP};
use crate::parsed_args::ParsedArgs;
use crate::usage::{describe, global_flags, local_flags};

/// Finds the words that fit a blank, such as the names of users. `None` leaves it to the command's definition.
pub type Lookup = fn(&Blank<'_>) -> Option<Vec<String>>;

/// The argument, or the value of a flag, that a shell wants completed.
#[derive(Debug)]
pub struct Blank<'b> {
    /// The names from the program down to the command.
    pub command: &'b str,
    /// The name of the flag whose value it is.
    pub flag: Option<&'static str>,
    /// The flags and arguments before it.
    pub args: &'b ParsedArgs,
    /// The part of it that is already typed.
    pub typed: &'b str,
}

/// What the shell does besides offering the candidates. The protocol defines the numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Directive {
    /// Offer files if there are no candidates.
    Default = 0,
    NoFiles = 4,
    /// Offer no files, and put no space after the candidate.
    Unfinished = 6,
    /// Offer directories only.
    Directories = 16,
}

/// The candidates for the last argument, each with its description.
type Completions = Vec<(String, String)>;

/// The argument being completed: the flag whose value it is, if any, and the arguments before that.
struct Cursor<'w> {
    flag: Option<&'static Flag>,
    before: &'w [String],
    /// The part of the argument that is already typed.
    typed: &'w str,
}

impl Directive {
    fn name(self) -> &'static str {
        match self {
            Directive::Default => "ShellCompDirectiveDefault",
            Directive::NoFiles => "ShellCompDirectiveNoFileComp",
            Directive::Unfinished => "ShellCompDirectiveNoSpace, ShellCompDirectiveNoFileComp",
            Directive::Directories => "ShellCompDirectiveFilterDirs",
        }
    }
}

/// Returns the completions for the last of `args`.
pub(crate) fn complete<T>(invocation: &Invocation<T>, args: &[String], lookup: Lookup) -> String {
    let (last, before) = args.split_last().expect("the argument count was checked");
    let (candidates, directive) = candidates(invocation.program, before, last, lookup)
        .unwrap_or_else(|error| {
            print_error(&format!("[Debug] [Error] {error}\n"));
            (Completions::new(), Directive::Default)
        });
    let omits_descriptions = invocation.called_as.as_deref() == Some("__completeNoDesc");
    let mut text = String::new();
    for (arg, description) in candidates {
        let described = if omits_descriptions { arg } else { format!("{arg}\t{description}") };
        text.push_str(described.trim());
        text.push('\n');
    }
    print_error(&format!("Completion ended with directive: {}\n", directive.name()));
    format!("{text}:{}\n", directive as u8)
}

fn candidates<T>(
    program: &'static Program<T>,
    before: &[String],
    last: &str,
    lookup: Lookup,
) -> Result<(Completions, Directive), String> {
    let invocation = Invocation::of(program, before);
    if invocation.unknown_command().is_some() {
        let args = before.join(" ");
        return Err(format!("unable to find a command for arguments: [{args}]"));
    }
    let cursor = Cursor::find(&invocation, last);
    let args = cursor.as_ref().map_or(&invocation.args[..], |cursor| cursor.before);
    let parsed = invocation.parse_args(args).map_err(|error| {
        format!("Error while parsing flags from args [{}]: {error}", args.join(" "))
    })?;
    // No flags are accepted after `--`. In that case a second `--` parses as a positional argument.
    let with_dashes = [args, &["--".to_owned()]].concat();
    let takes_flags = invocation
        .parse_args(&with_dashes)
        .is_ok_and(|more| more.arguments.len() == parsed.arguments.len());
    let cursor = match cursor {
        Err(error) if takes_flags => return Err(error),
        Err(_) => Cursor { flag: None, before: &invocation.args, typed: last },
        Ok(cursor) => cursor,
    };
    if parsed.is_set(HELP.name) {
        return Ok((Completions::new(), Directive::NoFiles));
    }
    let flag = cursor.flag.filter(|_| takes_flags);
    let blank = Blank {
        command: &invocation.full_name(),
        flag: flag.map(|flag| flag.name),
        args: &parsed,
        typed: cursor.typed,
    };
    if !(takes_flags && cursor.typed.starts_with('-'))
        && let Some(words) = lookup(&blank)
    {
        return Ok(looked_up(&words, cursor.typed));
    }
    match flag.map(|flag| flag.candidates) {
        Some(Candidates::Directories) => return Ok((Completions::new(), Directive::Directories)),
        Some(Candidates::Files) => return Ok((Completions::new(), Directive::Default)),
        Some(Candidates::Values(values)) => {
            return Ok((values.iter().map(|value| plain(value)).collect(), Directive::Default));
        }
        None => {}
    }
    if takes_flags && cursor.typed.starts_with('-') && !cursor.typed.contains('=') {
        return Ok((flags(&invocation, &parsed, cursor.typed), Directive::NoFiles));
    }
    Ok(arguments(&invocation, &parsed, cursor.typed))
}

/// Others have chosen these words, and shells insert or even evaluate a candidate as it is. So a word that would need
/// quotes is left out. None is offered if the shell would then insert something that rules such a word out.
fn looked_up(words: &[String], typed: &str) -> (Completions, Directive) {
    let matching = words.iter().map(String::as_str).filter(|word| word.starts_with(typed));
    let (offered, hidden): (Vec<_>, Vec<_>) = matching.partition(|word| needs_no_quotes(word));
    let inserted = offered.iter().copied().reduce(common_start).unwrap_or_default();
    let is_only_choice = offered.iter().all(|word| *word == inserted);
    if hidden.iter().any(|word| is_only_choice || !word.starts_with(inserted)) {
        return (Completions::new(), Directive::NoFiles);
    }
    let completions = Completions::from_iter(offered.into_iter().map(plain));
    let goes_on = completions.iter().any(|(word, _)| word.ends_with('/'));
    (completions, if goes_on { Directive::Unfinished } else { Directive::NoFiles })
}

fn needs_no_quotes(word: &str) -> bool {
    let category = |char| CodePointMapData::<GeneralCategory>::new().get(char);
    let is_plain = |char: char| {
        char.is_alphanumeric()
            || GeneralCategoryGroup::Mark.contains(category(char))
            || "/._-:,=@+%".contains(char)
    };
    !word.is_empty() && word.chars().all(is_plain) && !word.starts_with(['-', '='])
}

fn common_start<'w>(one: &'w str, other: &'w str) -> &'w str {
    let same = one.chars().zip(other.chars()).take_while(|(one, other)| one == other);
    &one[..same.map(|(char, _)| char.len_utf8()).sum()]
}

impl<'w> Cursor<'w> {
    fn find<T>(invocation: &'w Invocation<T>, last: &'w str) -> Result<Cursor<'w>, String> {
        let before = &invocation.args[..];
        let no_flag = Cursor { flag: None, before, typed: last };
        let (name, before, typed) = match (last.strip_prefix('-'), last.split_once('=')) {
            (Some(_), Some((name, value))) => (name, before, value),
            (Some(_), None) => return Ok(no_flag),
            (None, _) => match before.split_last() {
                Some((previous, before)) if is_flag(previous) && !previous.contains('=') => {
                    (previous.as_str(), before, last)
                }
                _ => return Ok(no_flag),
            },
        };
        let flag = match name.strip_prefix("--") {
            Some(name) => invocation.flag(|flag| flag.name == name).or(help(name == HELP.name)),
            // In a group of shorthand flags, only the last takes a value.
            None => {
                let letter = name.chars().last();
                invocation.flag(|flag| flag.shorthand == letter).or(help(letter == HELP.shorthand))
            }
        };
        let Some(flag) = flag else {
            let (command, name) = (invocation.command().name, name.trim_start_matches('-'));
            return Err(format!("Subcommand '{command}' does not support flag '{name}'"));
        };
        if flag.is_switch() && !last.starts_with('-') {
            return Ok(no_flag);
        }
        Ok(Cursor { flag: Some(flag), before, typed })
    }
}

fn help(is_match: bool) -> Option<&'static Flag> {
    is_match.then_some(HELP)
}

fn is_flag(arg: &str) -> bool {
    arg.len() >= 2 && arg.starts_with('-') && arg != "--"
}

fn plain(arg: &str) -> (String, String) {
    (arg.to_owned(), String::new())
}

/// The required flags that are still missing or, if there are none, all unused flags.
fn flags<T>(invocation: &Invocation<T>, parsed: &ParsedArgs, typed: &str) -> Completions {
    let required = required_flags(invocation, parsed, typed);
    if required.is_empty() { missing_flags(invocation, parsed, typed, |_| true) } else { required }
}

fn required_flags<T>(invocation: &Invocation<T>, parsed: &ParsedArgs, typed: &str) -> Completions {
    missing_flags(invocation, parsed, typed, |flag| flag.is_required)
}

fn missing_flags<T>(
    invocation: &Invocation<T>,
    parsed: &ParsedArgs,
    typed: &str,
    is_wanted: impl Fn(&Flag) -> bool,
) -> Completions {
    let command = invocation.command().name;
    let flags = global_flags(invocation).into_iter().chain(local_flags(invocation, &[HELP]));
    let flags = flags.filter(|flag| is_wanted(flag) && !parsed.is_set(flag.name));
    let spellings = flags.flat_map(|flag| {
        let short = flag.shorthand.map(|letter| format!("-{letter}"));
        let spellings = [format!("--{}", flag.name)].into_iter().chain(short);
        spellings.map(|spelling| (spelling, describe(flag, command)))
    });
    spellings.filter(|(spelling, _)| spelling.starts_with(typed)).collect()
}

fn arguments<T>(
    invocation: &Invocation<T>,
    parsed: &ParsedArgs,
    typed: &str,
) -> (Completions, Directive) {
    let command = invocation.command();
    let mut completions = Completions::new();
    let mut directive = Directive::Default;
    let is_first = parsed.arguments.is_empty();
    if is_first && !command.subcommands.is_empty() {
        completions.extend(subcommands(invocation, typed));
        directive = Directive::NoFiles;
    }
    completions.extend(required_flags(invocation, parsed, typed));
    if let (Arguments::OneOf(names), true) = (command.arguments, is_first) {
        let names = names.iter().filter(|name| name.starts_with(typed));
        completions.extend(names.map(|name| plain(name)));
        directive = Directive::NoFiles;
    }
    if matches!(command.action, Action::Help) {
        let topic = Invocation::of(invocation.program, &parsed.arguments);
        if topic.unknown_command().is_none() {
            completions.extend(subcommands(&topic, typed));
        }
        directive = Directive::NoFiles;
    }
    (completions, directive)
}

fn subcommands<T>(invocation: &Invocation<T>, typed: &str) -> Completions {
    let commands = invocation.command().listed().into_iter();
    let commands = commands.filter(|command| command.name.starts_with(typed));
    commands.map(|command| (command.name.to_owned(), command.about.to_owned())).collect()
}
