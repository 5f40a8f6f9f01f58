//! A command with a slip does what the clean one does, or writes nothing and says why.

use std::collections::BTreeMap;

use bytes::Bytes;
use etcd_tests::process::server_is_ours;
use etcd_tests::random::{rng, rounds, usual_or_full};
use etcd_tests::{Client, Fixture};
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::etcdctl;

const STRAY_WORDS: [&str; 6] = ["ago", "now", "please", "3", "true", "UTC"];

fn store(client: &Client) -> BTreeMap<Bytes, Bytes> {
    client.get_prefix("/").expect("a range").into_iter().map(|kv| (kv.key, kv.value)).collect()
}

fn slip(words: &mut Vec<String>, random: &mut StdRng) {
    let at = random.random_range(0..words.len());
    // The last flag has a value.
    let flag = words.iter().rposition(|it| it.starts_with("--")).expect("a flag");
    let (name, value) = (words[flag].clone(), words[flag + 1].clone());
    let parts = value.split([' ', ',']).map(str::to_owned);
    let replacement = match random.random_range(0..8) {
        0 => return drop(words.remove(at)),
        1 | 2 => {
            let word = STRAY_WORDS.choose(random).expect("a word");
            return words.insert(at + random.random_range(0..2), (*word).to_owned());
        }
        3 => [name].into_iter().chain(parts).collect(),
        4 => parts.flat_map(|part| [name.clone(), part]).collect(),
        5 => vec![name.clone(), value.clone(), name, value],
        6 => vec![format!("{name}={value}")],
        _ => vec![name, value, "--to-revision=2".to_owned()],
    };
    words.splice(flag..flag + 2, replacement);
}

#[test]
fn a_slip_never_writes_anything_else() {
    if !server_is_ours() {
        return;
    }
    let (fixture, mut random) = (Fixture::new(), rng());
    let member = fixture.start(&[]);
    let (client, etcdctl) = (member.client(), etcdctl(&member));
    for round in 0..rounds(usual_or_full(80, 1500)) {
        let prefix = format!("/{round:04}/");
        let keys = ["config/db", "config/web", "zoo"].map(|name| format!("{prefix}{name}"));
        let put_all = |value| keys.each_ref().map(|key| client.put(key, value).expect("a put"));
        put_all("old");
        let time = chrono::Utc::now().format("%F %T%.6fZ").to_string();
        let [db, web, _] = put_all("new");
        let (folder, pattern) = (format!("{prefix}config/"), format!("{prefix}*/db"));
        let (both, before) = (format!("{db},{web}"), (db - 1).to_string());
        let commands = [
            (vec![&*keys[0], "--to", &time], 1),
            (vec!["--prefix", &folder, "--to", &time], 2),
            (vec!["--revision", &both], 2),
            (vec!["--match", &pattern, "--to-revision", &before], 1),
        ];
        let (clean, count) = &commands[round % commands.len()];
        let mut words = Vec::from_iter(clean.iter().map(|it| (*it).to_owned()));
        let has_slip = round >= commands.len();
        if has_slip {
            slip(&mut words, &mut random);
        }
        let (untouched, mut meant) = (store(&client), store(&client));
        meant.extend(keys[..*count].iter().map(|key| (key.clone().into(), "old".into())));
        let arguments = ["undo", "--yes"].into_iter().chain(words.iter().map(String::as_str));
        let output = etcdctl.run(&Vec::from_iter(arguments), "");
        let (found, said) = (store(&client), String::from_utf8_lossy(&output.stderr));
        let says_why = said.contains("Error: ") || said.contains("nothing to undo");
        assert!(found == meant || has_slip && found == untouched && says_why, "{words:?}: {said}");
    }
}
