//! Recognizes a flag whose hyphens a word processor has replaced. It would be taken for a key or a value.

use etcd_input::quote;

/// The name of the flag that an argument looks like, if it begins with another dash than ASCII's.
pub fn pasted_flag(argument: &str) -> Option<&str> {
    let rest = argument.strip_prefix(is_pasted)?;
    let name = rest.trim_start_matches(|it| it == '-' || is_pasted(it)).split('=').next()?;
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    (is_name && !name.is_empty()).then_some(name)
}

/// The error for such an argument.
pub fn pasted_flag_message(argument: &str) -> String {
    // What follows the name may be a password.
    let start = quote(argument.split('=').next().unwrap_or_default());
    format!(
        "{start} looks like a flag with a pasted dash: type two hyphens instead. If it is an argument, put -- before it"
    )
}

/// Dashes and minus signs, and the invisible characters that come along with pasted text.
fn is_pasted(character: char) -> bool {
    matches!(
        character,
        '\u{2010}'
            ..='\u{2015}'
                | '\u{2212}'
                | '\u{fe58}'
                | '\u{fe63}'
                | '\u{ff0d}'
                | '\u{a0}'
                | '\u{ad}'
                | '\u{200b}'
                | '\u{2060}'
                | '\u{feff}'
    )
}
