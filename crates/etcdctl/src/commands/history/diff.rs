//! Compares two values line by line.

/// The most pairs of lines that are compared. Beyond it, all between the common start and end count as changed.
const MAX_PAIRS: usize = 1 << 22;

/// The lines that were removed (`-`) and added (`+`), in order.
pub(super) fn changed_lines<'v>(
    old: Option<&'v [u8]>,
    new: Option<&'v [u8]>,
) -> Vec<(char, &'v [u8])> {
    let [old, new] = [old, new].map(|value| {
        value.into_iter().flat_map(|value| value.split(|byte| *byte == b'\n')).collect::<Vec<_>>()
    });
    let start = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let (old, new) = (&old[start..], &new[start..]);
    let end = old.iter().rev().zip(new.iter().rev()).take_while(|(old, new)| old == new).count();
    let (old, new) = (&old[..old.len() - end], &new[..new.len() - end]);
    let (mut changed, mut i, mut j) = (Vec::new(), 0, 0);
    if old.len() * new.len() <= MAX_PAIRS {
        let common = common_lengths(old, new);
        while i < old.len() && j < new.len() {
            if old[i] == new[j] {
                (i, j) = (i + 1, j + 1);
            } else if common[i + 1][j] >= common[i][j + 1] {
                changed.push(('-', old[i]));
                i += 1;
            } else {
                changed.push(('+', new[j]));
                j += 1;
            }
        }
    }
    changed.extend(old[i..].iter().map(|line| ('-', *line)));
    changed.extend(new[j..].iter().map(|line| ('+', *line)));
    changed
}

/// At `[i][j]`, the length of the longest common subsequence of `old[i..]` and `new[j..]`.
fn common_lengths(old: &[&[u8]], new: &[&[u8]]) -> Vec<Vec<u16>> {
    let mut common = vec![vec![0; new.len() + 1]; old.len() + 1];
    for i in (0..old.len()).rev() {
        for j in (0..new.len()).rev() {
            common[i][j] = match old[i] == new[j] {
                true => common[i + 1][j + 1] + 1,
                false => common[i + 1][j].max(common[i][j + 1]),
            };
        }
    }
    common
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_both_values_have_are_left_out() {
        let changed = changed_lines(Some(b"a\nb\nc\nd\ne"), Some(b"a\nB\nc\ne\nf"));
        assert_eq!(changed, [('-', &b"b"[..]), ('+', b"B"), ('-', b"d"), ('+', b"f")]);
        assert_eq!(changed_lines(None, Some(b"")), [('+', &b""[..])]);
    }
}
