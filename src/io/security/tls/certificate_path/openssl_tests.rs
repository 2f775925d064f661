//! Compares path validation with `openssl verify`. `CHAIN_SEEDS=10000` tries more chains, and `CHAIN_SEED=7` a single one.

use std::collections::HashSet;
use std::fs;
use std::process::Command;

use fastrand::Rng;

use super::ShownBy;
use super::test_chains::*;

const SEEDS: u64 = 400;
/// The chains for one run of openssl.
const BATCH: usize = 200;

/// For each kind of name: bases of constraints, and names in and around them.
const NAMES: [(&[&str], &[&str]); 5] = [
    (
        &["DNS:example.com", "DNS:.example.com", "DNS:a.example.com", "DNS:Other.org", "DNS:com"],
        &[
            "DNS:example.com",
            "DNS:A.example.com",
            "DNS:b.a.example.com",
            "DNS:xa.example.com",
            "DNS:*.a.example.com",
            "DNS:other.org",
        ],
    ),
    (
        &["URI:example.com", "URI:.example.com", "URI:a.example.com", "URI:.com"],
        &[
            "URI:spiffe://example.com/a",
            "URI:spiffe://A.example.com",
            "URI:https://xa.example.com:1/",
            "URI:a://x.org/example.com",
            "URI:urn:x",
        ],
    ),
    (
        &["email:example.com", "email:.example.com", "email:me@example.com", "email:a.example.com"],
        &[
            "email:me@example.com",
            "email:me@EXAMPLE.com",
            "email:some@example.com",
            "email:me@a.example.com",
            "email:me@xexample.com",
        ],
    ),
    (
        &["IP:10.0.0.0/255.0.0.0", "IP:10.1.128.0/255.255.128.0", "IP:0.0.0.0/0.0.0.0", "IP:fd00::/ff00::"],
        &["IP:10.1.127.255", "IP:10.1.128.0", "IP:11.0.0.1", "IP:fd00::1", "IP:a00::1"],
    ),
    (
        &["dir:O=Example", "dir:o=example", "dir:O=Example/OU=a b", "dir:O=Other", "dir:OU=a b"],
        &["dir:O=Example/CN=x y", "dir:O=Other/OU=a b", "dir:O=Example/OU=A  B"],
    ),
];
const ORGANIZATIONS: [&str; 6] = ["O=Example", "O=Example", "o=EXAMPLE", "O=Example/OU=a b", "O=Examples", "O=Other"];
const POLICIES: [&str; 3] = ["1.2.3.1", "1.2.3.2", "2.5.29.32.0"];

fn pick<'a>(random: &mut Rng, texts: &[&'a str]) -> &'a str {
    texts[random.usize(..texts.len())]
}

/// Up to `count_max` different texts.
fn some<'a>(random: &mut Rng, texts: &[&'a str], count_max: usize) -> Vec<&'a str> {
    let count = random.usize(..=count_max);
    random.choose_multiple(texts.iter().copied(), count)
}

/// A chain that ends with its root. It has nothing of [`differences`]. The seed is in the names of its CAs.
fn random_chain(seed: u64) -> Vec<CertificateDraft> {
    let random = &mut Rng::with_seed(seed);
    let kinds = [NAMES[random.usize(..NAMES.len())], NAMES[random.usize(..NAMES.len())]];
    let (bases, names) = ([kinds[0].0, kinds[1].0].concat(), [kinds[0].1, kinds[1].1].concat());
    let (length, has_policies, constrains_root) = (random.usize(2..=5), random.u8(..4) == 0, random.u8(..5) == 0);
    let mut chain = Vec::new();
    for at in 0..length {
        let (organization, is_root) = (pick(random, &ORGANIZATIONS), at + 1 == length);
        let mut draft = match (at, random.u8(..8)) {
            (0, 0) => {
                bare(&format!("{organization}/CN=an app/E={}", pick(random, &["me@example.com", "me@other.org"])))
            }
            (0, 1) => leaf("").names(&[pick(random, &names)]),
            (0, choice) => {
                let is_host = choice < 4 && !constrains_root;
                let name = if is_host { pick(random, &["a.example.com", "other.org"]) } else { "an app" };
                let draft = [leaf, authority][usize::from(choice == 7)](&format!("{organization}/CN={name}"));
                let names = some(random, &names, 2);
                if names.is_empty() { draft } else { draft.names(&names) }
            }
            _ => authority(&format!("{organization}/CN=ca {seed} {at}")),
        };
        if at > 0 && if is_root { constrains_root } else { !has_policies && random.bool() } {
            let (permitted, excluded) = (some(random, &bases, 3), some(random, &bases, 1));
            if permitted.len() + excluded.len() > 0 {
                draft = draft.constraints(&permitted, &excluded);
            }
        }
        if has_policies && !is_root {
            draft = with_policies(draft, at > 0, random);
        }
        chain.push(with_fault(draft, at > 0, is_root, random));
    }
    chain
}

fn with_policies(mut draft: CertificateDraft, is_authority: bool, random: &mut Rng) -> CertificateDraft {
    if draft.extensions.is_empty() {
        return draft;
    }
    if random.u8(..8) > 0 {
        let count = random.usize(1..=2);
        draft = draft.policies(&random.choose_multiple(POLICIES, count));
    }
    if is_authority && random.u8(..3) > 0 {
        draft = draft.policy_constraints(random.u8(..3), random.u8(..3));
    }
    if is_authority && random.u8(..3) == 0 {
        draft = draft.maps_policy(pick(random, &POLICIES[..2]), pick(random, &POLICIES[..2]));
    }
    if is_authority && random.u8(..3) == 0 {
        draft = draft.with("2.5.29.54", true, tagged(2, &[random.u8(..2)]));
    }
    draft
}

/// Perhaps adds a fault, or something harmless that resembles one.
fn with_fault(draft: CertificateDraft, is_authority: bool, is_root: bool, random: &mut Rng) -> CertificateDraft {
    match random.u8(..50) {
        0 if is_authority => draft.with("2.5.29.19", true, sequence(&[])),
        1..=3 if is_authority => draft.key_usage([0x80, 0x04, 0x84][random.usize(..3)]),
        4 => draft.with("1.2.3.99", false, sequence(&[])),
        _ if is_root => draft,
        5 => draft.valid(2020, 2029),
        6 => draft.valid(2031, 2040),
        7 => draft.with("1.2.3.99", true, sequence(&[])),
        8 => CertificateDraft { has_bad_signature: true, ..draft },
        9 => CertificateDraft { issuer: Some("CN=nobody".to_owned()), ..draft },
        10 if is_authority => CertificateDraft { extensions: Vec::new(), ..draft },
        11..=18 if is_authority => draft.path_length(random.u8(..3)),
        19..=24 => draft.purposes(&random.choose_multiple([SERVER_AUTH, CLIENT_AUTH, "1.3.6.1.5.5.7.3.3"], 2)),
        _ => draft,
    }
}

/// Whether openssl accepts each chain, and its errors. The chains must have CAs with different names.
fn ask_openssl(chains: &[IssuedChain], shown_by: ShownBy) -> (Vec<bool>, String) {
    let directory = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: String| fs::write(directory.path().join(name), text).expect("written");
    write("roots", pem(chains.iter().map(|chain| &chain.root)));
    // The file may not be empty.
    write("others", pem(chains.iter().flat_map(|chain| &chain.presented[1..]).chain([&chains[0].root])));
    let mut command = Command::new("openssl");
    command.current_dir(&directory).args(["verify", "-no-CApath", "-CAfile", "roots", "-untrusted", "others"]);
    command.args(["-policy_check", "-policy", "2.5.29.32.0", "-attime", &NOW_S.to_string()]);
    command.args(["-purpose", if shown_by == ShownBy::Client { "sslclient" } else { "sslserver" }]);
    for (at, chain) in chains.iter().enumerate() {
        write(&at.to_string(), pem(&chain.presented[..1]));
        command.arg(at.to_string());
    }
    let output = command.output().expect("the program openssl is installed");
    let said = String::from_utf8_lossy(&output.stdout);
    let accepted: HashSet<_> =
        said.lines().filter_map(|line| line.strip_suffix(": OK")?.parse::<usize>().ok()).collect();
    ((0..chains.len()).map(|at| accepted.contains(&at)).collect(), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn random_chains_get_the_verdict_of_openssl() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let seeds = number("CHAIN_SEED").map_or_else(|| 0..number("CHAIN_SEEDS").unwrap_or(SEEDS), |seed| seed..seed + 1);
    let seeds: Vec<_> = seeds.collect();
    let (mut accepted, mut faults, mut disagreements) = (0, std::collections::BTreeMap::new(), Vec::new());
    for batch in seeds.chunks(BATCH) {
        let shown_by = [ShownBy::Client, ShownBy::Server][usize::from(batch[0] / BATCH as u64 % 2 == 1)];
        let chains: Vec<_> = batch.iter().map(|seed| IssuedChain::new(&random_chain(*seed))).collect();
        for ((seed, chain), theirs) in batch.iter().zip(&chains).zip(ask_openssl(&chains, shown_by).0) {
            let ours = chain.verify(shown_by);
            match &ours {
                Ok(_) => accepted += 1,
                Err(fault) => {
                    *faults.entry(format!("{fault:?}").split(' ').take(1).collect::<String>()).or_insert(0) += 1
                }
            }
            if ours.is_ok() != theirs {
                let errors = (disagreements.len() < 5).then(|| ask_openssl(std::slice::from_ref(chain), shown_by).1);
                disagreements.push(format!("CHAIN_SEED={seed}: zkd says {ours:?}, openssl {errors:?}"));
            }
        }
    }
    let counts = format!("{} chains, {accepted} accepted, refused: {faults:?}", seeds.len());
    assert!(disagreements.is_empty(), "{counts}; {} disagree:\n{}", disagreements.len(), disagreements.join("\n"));
    assert!(seeds.len() < BATCH || accepted * 5 > seeds.len() && faults.len() >= 9, "too little variety: {counts}");
    #[expect(clippy::print_stdout, reason = "for long runs with --nocapture")]
    {
        println!("{counts}");
    }
}

/// Clients' chains on which zkd and openssl disagree: the reason, whether zkd accepts it, and the chain.
fn differences() -> Vec<(&'static str, bool, Vec<CertificateDraft>)> {
    let (app, ca, root) = (|| leaf("CN=an app"), || authority("CN=a ca"), || authority("CN=root"));
    let for_dns = |draft: CertificateDraft| draft.constraints(&["DNS:example.com"], &["DNS:secret.example.com"]);
    vec![
        ("Java ignores the dates of a trusted certificate", true, vec![app(), root().valid(2020, 2021)]),
        ("Java ignores its path length", true, vec![app(), ca(), root().path_length(0)]),
        ("Java ignores its purposes", true, vec![app(), root().purposes(&[SERVER_AUTH])]),
        ("Java ignores its critical extensions", true, vec![app(), root().with("1.2.3.99", true, sequence(&[]))]),
        ("Java applies no constraint of it to a common name", true, vec![leaf("CN=john.doe"), for_dns(root())]),
        ("Java accepts anyExtendedKeyUsage", true, vec![app().purposes(&["2.5.29.37.0"]), root()]),
        ("Java takes a common name without a dot for a host", false, vec![leaf("CN=app"), for_dns(ca()), root()]),
        (
            "Java and RFC 5280 ignore an e-mail address in the subject if there are alternative names",
            true,
            vec![leaf("E=me@other.org").names(&["DNS:a"]), ca().constraints(&["email:example.com"], &[]), root()],
        ),
        (
            "Java ignores the letter case of a mailbox",
            true,
            vec![app().names(&["email:ME@a.org"]), ca().constraints(&["email:me@a.org"], &[]), root()],
        ),
        // Here zkd differs from Java as well.
        ("a key usage without digitalSignature is harmless", true, vec![app().key_usage(0x20), root()]),
        (
            "a wildcard could name an excluded host",
            false,
            vec![app().names(&["DNS:*.example.com"]), for_dns(ca()), root()],
        ),
    ]
}

#[test]
fn the_stated_differences_exist() {
    let mut chains = Vec::new();
    for (at, (reason, is_accepted, mut drafts)) in differences().into_iter().enumerate() {
        drafts[1..].iter_mut().for_each(|draft| draft.subject += &format!(" {at}"));
        let chain = IssuedChain::new(&drafts);
        assert_eq!(chain.verify(ShownBy::Client).is_ok(), is_accepted, "{reason}");
        chains.push(chain);
    }
    let (theirs, errors) = ask_openssl(&chains, ShownBy::Client);
    for ((reason, is_accepted, _), theirs) in differences().into_iter().zip(theirs) {
        assert_ne!(theirs, is_accepted, "{reason}: {errors}");
    }
}
