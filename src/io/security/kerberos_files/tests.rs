//! Where `krb5.conf` is read from.

use std::sync::Arc;

use super::*;

pub(in crate::security) fn conf(text: &str) -> Arc<Krb5Conf> {
    let file = ConfFile { name: "krb5.conf".to_owned(), text: text.to_owned() };
    Arc::new(Krb5Conf::parse(&file, &mut |_| Ok(Vec::new())).unwrap())
}

#[test]
fn a_list_of_files_is_merged_and_the_first_takes_precedence() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("site")).unwrap();
    for (name, realm, kdc) in [("own", "A", "a"), ("site/b.conf", "B", "b"), ("odd:name", "C", "c")] {
        let text = format!("[libdefaults]\ndefault_realm = {realm}\n[realms]\nR = {{\nkdc = {kdc}\n}}\n");
        fs::write(directory.path().join(name), text).unwrap();
    }
    let load = |list: &str| {
        let list = list.replace('*', directory.path().to_str().unwrap());
        let conf = load_krb5_conf(&listed_files(Path::new(&list))).map_err(|error| error.reason)?;
        let kdcs: Vec<_> = conf.kdcs("R").iter().map(|kdc| kdc.address.as_str()).collect();
        Ok::<_, String>(format!("{} {}", conf.default_realm().unwrap(), kdcs.join(" ")))
    };
    assert_eq!(load("*/own:*/site/b.conf").unwrap(), "A a:88 b:88");
    assert_eq!(load("*/missing:*/site/::*/own:").unwrap(), "B b:88 a:88");
    assert_eq!(load("*/odd:name").unwrap(), "C c:88");
    assert!(load("*/missing:*/absent").unwrap_err().contains("missing cannot be read"));
}
