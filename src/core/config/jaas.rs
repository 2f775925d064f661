//! Parses the JAAS configuration that `java.security.auth.login.config` names. Each section lists login modules and their options.
//!
//! ```text
//! Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required
//!     user_bob="secret";      // or any number of them
//! };
//! QuorumServer {
//!     com.sun.security.auth.module.Krb5LoginModule required
//!     useKeyTab=true keyTab="/etc/zookeeper.keytab" principal="zkquorum/host.example.com@EXAMPLE.COM";
//! };
//! ```

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use super::kerberos::ModuleOptions;
use super::sasl::{AcceptedLogins, OwnLogin, SaslCredentials, UserPasswords};
use super::{ConfigError, JavaProperties, Secret, SettingSource};

/// The login module whose options are users and passwords.
const DIGEST_MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule";
/// Login modules of Kafka. Guides name them for the ZooKeeper of a Kafka cluster, and Apache servers read the same options from
/// them.
const KAFKA_MODULES: [&str; 2] = [
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
];
/// The login module for Kerberos.
const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// The prefix of an option whose name ends with a user name and whose value is the password.
const USER: &str = "user_";
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A parsed JAAS file.
#[derive(Debug)]
pub(super) struct JaasFile<'a> {
    name: String,
    properties: &'a JavaProperties,
    sections: BTreeMap<String, Vec<Module>>,
}

#[derive(Debug)]
struct Module {
    line: usize,
    class: String,
    /// If an option occurs twice, the last value applies.
    options: BTreeMap<String, Secret>,
    /// Why the `${…}` in an option cannot be expanded. It matters only if the section is used.
    unexpanded: Option<String>,
}

impl<'a> JaasFile<'a> {
    /// Parses `text`, the content of the file `name`, as Java does. Unlike Java, it rejects an unterminated comment, and a quoted
    /// string that does not end on the same line.
    ///
    /// # Errors
    /// [`ConfigError::Syntax`].
    pub(super) fn parse(name: &str, text: &str, properties: &'a JavaProperties) -> Result<Self, ConfigError> {
        let mut tokens = Tokens { file: name, rest: text.chars().peekable(), line: 1 };
        let mut sections = BTreeMap::new();
        while let Some(token) = tokens.token()? {
            let section = match token {
                Token::Word(section) => section.0.clone(),
                Token::Sign('#') => {
                    return Err(tokens.fail("expected the name of a section; comments begin with //, not #"));
                }
                Token::Sign(_) => return Err(tokens.fail("expected the name of a section")),
            };
            tokens.expect('{')?;
            let mut modules = Vec::new();
            while let Some(class) = tokens.word_unless('}', "the class of a login module")? {
                modules.push(tokens.module(class, properties)?);
            }
            tokens.expect(';')?;
            if sections.contains_key(&section) {
                return Err(tokens.fail(&format!("the section {section} is defined twice; remove one")));
            }
            sections.insert(section, modules);
        }
        Ok(Self { name: name.to_owned(), properties, sections })
    }

    /// The credentials that a section accepts on incoming connections: Kerberos if it has that module, or else the `user_NAME`
    /// options of all its modules. `None` if the section is missing or empty.
    ///
    /// # Errors
    /// [`ConfigError::Syntax`] if a module is unknown, or if its options are not valid.
    pub(super) fn accepted_logins(&self, section: &str) -> Result<Option<AcceptedLogins>, ConfigError> {
        let Some(modules) = self.section(section)? else { return Ok(None) };
        if let Some(service) = self.kerberos(modules, |options, place| options.service(place))? {
            return Ok(Some(AcceptedLogins::Kerberos(service)));
        }
        let mut users = UserPasswords::new();
        for module in modules {
            for (option, password) in &module.options {
                let Some(user) = option.strip_prefix(USER) else { continue };
                if user.is_empty() {
                    return Err(self.fail(module, "expected the name of a user after user_"));
                }
                users.insert(user.to_owned(), password.clone());
            }
        }
        Ok(Some(AcceptedLogins::Passwords(users)))
    }

    /// The credentials that a section provides for outgoing connections: Kerberos, or the options `username` and `password`.
    ///
    /// # Errors
    /// [`ConfigError::Syntax`] if a module is unknown, or if its options are not valid.
    pub(super) fn own_login(&self, section: &str) -> Result<Option<OwnLogin>, ConfigError> {
        let Some(modules) = self.section(section)? else { return Ok(None) };
        if let Some(client) = self.kerberos(modules, |options, place| options.client(place))? {
            return Ok(Some(OwnLogin::Kerberos(client)));
        }
        let options = |module: &Module| {
            Some((module.options.get("username")?.0.clone(), module.options.get("password")?.clone()))
        };
        match modules.iter().find_map(options) {
            Some((user, password)) if !user.is_empty() => {
                Ok(Some(OwnLogin::Password(SaslCredentials { user, password })))
            }
            _ => {
                let reason = format!("expected username=\"…\" and password=\"…\" in the section {section}");
                Err(self.fail(&modules[0], &reason))
            }
        }
    }

    /// Reads the options of the module for Kerberos, if there is one.
    fn kerberos<T>(
        &self,
        modules: &[Module],
        read: impl Fn(&ModuleOptions<'_>, String) -> Result<T, String>,
    ) -> Result<Option<T>, ConfigError> {
        let Some(module) = modules.iter().find(|module| module.class == KERBEROS_MODULE) else { return Ok(None) };
        let place = format!("{}:{}", self.name, module.line);
        let options = ModuleOptions { options: &module.options, properties: self.properties };
        read(&options, place).map(Some).map_err(|reason| self.fail(module, &reason))
    }

    /// Returns the modules of a section: at least one, and all known.
    fn section(&self, section: &str) -> Result<Option<&[Module]>, ConfigError> {
        let Some(modules) = self.sections.get(section).filter(|modules| !modules.is_empty()) else { return Ok(None) };
        if let Some((module, reason)) = modules.iter().find_map(|module| Some((module, module.unexpanded.as_ref()?))) {
            return Err(self.fail(module, reason));
        }
        let is_known = |module: &Module| {
            [DIGEST_MODULE, KERBEROS_MODULE].contains(&&*module.class) || KAFKA_MODULES.contains(&&*module.class)
        };
        match modules.iter().find(|module| !is_known(module)) {
            Some(other) => {
                let text = format!("expected {DIGEST_MODULE} or {KERBEROS_MODULE}, found {}", other.class);
                Err(self.fail(other, &text))
            }
            None => Ok(Some(modules)),
        }
    }

    fn fail(&self, module: &Module, reason: &str) -> ConfigError {
        ConfigError::Syntax { place: SettingSource::Line(self.name.clone(), module.line), reason: reason.to_owned() }
    }
}

/// A token of the file.
#[derive(PartialEq, Eq)]
enum Token {
    /// A word, or a quoted string without its quotes.
    Word(Secret),
    Sign(char),
}

struct Tokens<'a> {
    file: &'a str,
    rest: Peekable<Chars<'a>>,
    line: usize,
}

impl Tokens<'_> {
    /// Parses a module after its class, up to the semicolon.
    fn module(&mut self, class: String, properties: &JavaProperties) -> Result<Module, ConfigError> {
        let line = self.line;
        let flag = self.word("required, requisite, sufficient or optional")?.0.clone();
        if !FLAGS.iter().any(|known| known.eq_ignore_ascii_case(&flag)) {
            return Err(self.fail(&format!("expected required, requisite, sufficient or optional, found {flag}")));
        }
        let mut options = BTreeMap::new();
        let mut unexpanded = None;
        while let Some(option) = self.word_unless(';', "an option or a semicolon")? {
            self.expect('=')?;
            let mut next = self.rest.clone();
            if next.next() == Some('/') && next.next().is_some_and(char::is_alphanumeric) {
                return Err(self.fail("a value that begins with / is a comment; put it in quotes"));
            }
            match expand(&option, &self.word("the value of an option")?, properties) {
                Ok(value) => drop(options.insert(option, value)),
                Err(reason) => unexpanded = Some(reason),
            }
        }
        Ok(Module { line, class, options, unexpanded })
    }

    fn word(&mut self, what: &str) -> Result<Secret, ConfigError> {
        match self.token()? {
            Some(Token::Word(word)) => Ok(word),
            other => Err(self.unexpected(what, other)),
        }
    }

    /// Reads a word, or returns `None` if the next token is `sign`.
    fn word_unless(&mut self, sign: char, what: &str) -> Result<Option<String>, ConfigError> {
        match self.token()? {
            Some(Token::Word(word)) => Ok(Some(word.0.clone())),
            Some(Token::Sign(found)) if found == sign => Ok(None),
            other => Err(self.unexpected(what, other)),
        }
    }

    fn expect(&mut self, sign: char) -> Result<(), ConfigError> {
        match self.token()? {
            Some(Token::Sign(found)) if found == sign => Ok(()),
            other => Err(self.unexpected(&sign.to_string(), other)),
        }
    }

    /// The error for an unexpected token. It does not show words, because they may be passwords.
    fn unexpected(&self, wanted: &str, found: Option<Token>) -> ConfigError {
        let found = match found {
            Some(Token::Sign(sign @ ('0'..='9' | '-' | '.'))) => {
                format!("{sign}; put a word that begins with it in quotes")
            }
            Some(Token::Sign(sign)) => sign.to_string(),
            Some(Token::Word(_)) => "a word".to_owned(),
            None => "the end of the file".to_owned(),
        };
        self.fail(&format!("expected {wanted}, found {found}"))
    }

    fn fail(&self, reason: &str) -> ConfigError {
        ConfigError::Syntax { place: SettingSource::Line(self.file.to_owned(), self.line), reason: reason.to_owned() }
    }

    fn token(&mut self) -> Result<Option<Token>, ConfigError> {
        while let Some(letter) = self.rest.next() {
            match letter {
                '\n' => self.line += 1,
                '\0'..=' ' => {}
                '/' => self.comment()?,
                '"' => return self.quoted().map(|word| Some(Token::Word(word))),
                _ if begins_word(letter) => {
                    let mut word = new_word();
                    word.0.push(letter);
                    while let Some(more) = self.rest.next_if(|c| begins_word(*c) || matches!(c, '0'..='9' | '.' | '-'))
                    {
                        word.0.push(more);
                    }
                    return Ok(Some(Token::Word(word)));
                }
                _ => return Ok(Some(Token::Sign(letter))),
            }
        }
        Ok(None)
    }

    /// Skips a comment after its first slash. As in Java, a single slash begins a comment up to the end of the line, just as
    /// two do; `/*` begins one up to `*/`.
    fn comment(&mut self) -> Result<(), ConfigError> {
        if self.rest.next_if_eq(&'*').is_none() {
            while self.rest.next_if(|letter| *letter != '\n').is_some() {}
            return Ok(());
        }
        while let Some(letter) = self.rest.next() {
            match letter {
                '\n' => self.line += 1,
                '*' if self.rest.next_if_eq(&'/').is_some() => return Ok(()),
                _ => {}
            }
        }
        Err(self.fail("unterminated comment"))
    }

    fn quoted(&mut self) -> Result<Secret, ConfigError> {
        let mut word = new_word();
        while let Some(letter) = self.rest.next_if(|letter| !matches!(letter, '\n' | '\r')) {
            match letter {
                '"' => return Ok(word),
                '\\' => word.0.extend(self.escaped()),
                _ => word.0.push(letter),
            }
        }
        Err(self.fail("unterminated quoted string"))
    }

    /// Reads the character for an escape, after its backslash. The escapes are those of C, without hexadecimal numbers.
    fn escaped(&mut self) -> Option<char> {
        let letter = self.rest.next_if(|letter| !matches!(letter, '\n' | '\r'))?;
        Some(match letter {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            '0'..='7' => {
                // An octal number has at most three digits, and fits into a byte.
                let digits = if letter <= '3' { 2 } else { 1 };
                let mut value = u32::from(letter) - u32::from('0');
                for _ in 0..digits {
                    let Some(digit) = self.rest.next_if(|c| matches!(c, '0'..='7')) else { break };
                    value = value * 8 + u32::from(digit) - u32::from('0');
                }
                char::from_u32(value)?
            }
            other => other,
        })
    }
}

/// Whether an unquoted word can start with this character. Digits, dots and hyphens cannot, because Java reads a token that starts
/// with them as a number.
const fn begins_word(letter: char) -> bool {
    matches!(letter, 'a'..='z' | 'A'..='Z' | '$' | '_' | '*' | '\u{a0}'..)
}

/// An empty word with room for a password: a buffer that grows leaves copies behind.
fn new_word() -> Secret {
    Secret(String::with_capacity(128))
}

/// Inserts system properties into the value of an option. As in Java, the result must not be empty: it may be a password.
fn expand(option: &str, value: &Secret, properties: &JavaProperties) -> Result<Secret, String> {
    match properties.expand(&value.0) {
        Ok(expanded) if expanded.0.is_empty() && !value.0.is_empty() => {
            Err(format!("the value of {option} refers to a Java system property that is empty; write the value itself"))
        }
        Ok(expanded) => Ok(expanded),
        Err(name) => {
            // What looks like a name may be a part of a password.
            let name = if option.starts_with(USER) || option == "password" { "NAME" } else { name };
            Err(format!(
                "the value of {option} refers to a Java system property that is not set; write the value itself, or add \
                 -D{name}=VALUE to the environment variable JVMFLAGS"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULE: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";

    fn users(text: &str) -> Result<Option<Vec<(String, String)>>, String> {
        let text = text.replace("MODULE", MODULE);
        let mut properties = JavaProperties::default();
        properties.set("known", "b");
        properties.set("empty", "");
        let accepted = JaasFile::parse("jaas", &text, &properties).and_then(|file| file.accepted_logins("Server"));
        let pairs = |accepted: AcceptedLogins| match accepted {
            AcceptedLogins::Passwords(users) => {
                users.into_iter().map(|(user, password)| (user, password.0.clone())).collect()
            }
            AcceptedLogins::Kerberos(service) => vec![(service.principal.unwrap_or_default(), service.place)],
        };
        accepted.map(|accepted| accepted.map(pairs)).map_err(|error| error.to_string())
    }

    fn pairs(all: &[(&str, &str)]) -> Result<Option<Vec<(String, String)>>, String> {
        Ok(Some(all.iter().map(|(user, password)| ((*user).into(), (*password).into())).collect()))
    }

    #[test]
    fn the_modules_of_a_section_have_its_users() {
        let bob = pairs(&[("bob", "b")]);
        for text in [
            "Server { MODULE user_bob=\"b\"; };",
            "Server { MODULE user_bob=\"${known}${empty}\"; };",
            "Client { a.B optional x=y; }; Server{MODULE user_bob=b;};",
            "// one\n/* two\n * { */ Server { / three\n MODULE useless=\"x\" user_bob=\"x\" user_bob=\"b\"; };",
            "\"Server\" { MODULE \"user_bob\" = \"b\" ; }\n;\n",
        ] {
            assert_eq!(users(text), bob, "{text}");
        }
        let kafka = "KafkaServer { a.B required password=\"${file:x}\"; };
            Server { org.apache.kafka.common.security.plain.PlainLoginModule required username=a password=b user_bob=b; };";
        assert_eq!(users(kafka), bob, "other sections do not matter");
        let two = "Server { MODULE user_bob=b; MODULE \"user_a b\"=a.b-c$_*9ä日 user_n=\"${x\"; };";
        assert_eq!(users(two), pairs(&[("a b", "a.b-c$_*9ä日"), ("bob", "b"), ("n", "${x")]));
        assert_eq!(users("Server { MODULE; };"), pairs(&[]));
        for none in ["", "Server { };", "Client { MODULE user_bob=b; };"] {
            assert_eq!(users(none), Ok(None), "{none}");
        }
    }

    #[test]
    fn escapes_mean_the_same_as_in_java() {
        let text = r#"Server { MODULE user_a="\a\b\f\n\r\t\v\101\7\400\q\\\""; };"#;
        assert_eq!(users(text), pairs(&[("a", "\u{7}\u{8}\u{c}\n\r\t\u{b}A\u{7} 0q\\\"")]));
    }

    #[test]
    fn errors_have_a_line_and_no_passwords() {
        let error = |text: &str| users(text).unwrap_err();
        assert_eq!(error("Server {\n MODULE user_bob=\"b\n; };"), "jaas:2: unterminated quoted string");
        assert_eq!(error("Server {\n\n MODULE user_bob=\"b\" }"), "jaas:3: expected an option or a semicolon, found }");
        assert_eq!(error("Server { MODULE user_bob=b; }"), "jaas:1: expected ;, found the end of the file");
        assert_eq!(error("Server { MODULE user_bob secret; };"), "jaas:1: expected =, found a word");
        assert!(
            error("Server { MODULE user_bob=12; };").ends_with("found 1; put a word that begins with it in quotes")
        );
        assert!(error("Server { MODULE must user_bob=b; };").contains("expected ="));
        assert!(error("Server { a.B must user_bob=b; };").ends_with("or optional, found must"));
        assert!(error("/* Server").contains("unterminated comment"));
        assert!(error("# Server {").contains("expected the name of a section"));
        assert!(error("Server { MODULE user_a='b'; };").ends_with("found '"));
        assert!(
            error("Server { MODULE user_a=\"${user.home}\"; };").contains("user_a refers to a Java system property")
        );
        assert!(!error("Server { MODULE user_a=\"x${secret}\"; };").contains("secret"));
        assert!(error("Server { MODULE keyTab=\"${dir}/k\"; };").contains("add -Ddir=VALUE"));
        assert!(error("Server { MODULE user_a=\"${empty}\"; };").contains("that is empty"));
        assert!(error("Server { MODULE keyTab=/etc/k\n a=b; };").ends_with("put it in quotes"));
        assert!(error("Server { MODULE user_=\"x\"; };").contains("the name of a user"));
        assert!(error("Server { MODULE; }; Server { MODULE; };").contains("section Server is defined twice"));
        let kerberos = "Server {\n com.sun.security.auth.module.Krb5LoginModule required\n useKeyTab=true; };";
        assert_eq!(error(kerberos), "jaas:2: there is no principal; add principal=\"service/host@REALM\"");
        assert!(error("Server { com.example.Mine required user_a=b; };").ends_with("found com.example.Mine"));
    }

    #[test]
    fn a_module_for_kerberos_comes_before_passwords() {
        let text = "Server { MODULE user_bob=b;\n com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true
            keyTab=\"/k\" storeKey=true principal=\"zookeeper/h@R\"; };";
        assert_eq!(users(text), pairs(&[("zookeeper/h@R", "jaas:2")]));
        let properties = JavaProperties::default();
        let file = JaasFile::parse("jaas", &text.replace("MODULE", MODULE), &properties).expect("readable");
        let own = file.own_login("Server").expect("valid");
        assert!(matches!(own, Some(OwnLogin::Kerberos(own)) if own.principal.as_deref() == Some("zookeeper/h@R")));
    }

    #[test]
    fn a_server_needs_a_user_name_and_a_password() {
        let own = |text: &str| {
            let properties = JavaProperties::default();
            let file = JaasFile::parse("jaas", &text.replace("MODULE", MODULE), &properties).expect("readable");
            let found = file.own_login("QuorumLearner").map_err(|error| error.to_string())?;
            Ok::<_, String>(found.map(|found| match found {
                OwnLogin::Password(own) => (own.user, own.password.0.clone()),
                OwnLogin::Kerberos(_) => panic!("there is no such module"),
            }))
        };
        let test = Ok(Some(("test".to_owned(), "pw".to_owned())));
        assert_eq!(own("QuorumLearner { MODULE username=\"test\" password=\"pw\"; };"), test);
        assert_eq!(own("Server { MODULE; };"), Ok(None));
        for missing in ["", "username=x", "username=\"\" password=x"] {
            let error = own(&format!("QuorumLearner {{ MODULE {missing}; }};")).unwrap_err();
            assert!(error.contains("expected username="), "{error}");
        }
    }
}
