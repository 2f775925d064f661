//! Parses the text of a scenario: paragraphs of comments, steps, and expected output.

/// One scenario.
pub(crate) struct Scenario {
    pub(crate) paragraphs: Vec<Paragraph>,
}

/// The comments and steps of a paragraph. The expected output is not kept, because the whole text is compared at the
/// end.
pub(crate) struct Paragraph {
    head: Vec<String>,
    pub(crate) steps: Vec<String>,
}

const LINE: &str = "----";

impl Scenario {
    pub(crate) fn parse(text: &str) -> Self {
        let paragraphs = text.trim().split("\n\n").map(Paragraph::parse).collect();
        Self { paragraphs }
    }
}

impl Paragraph {
    fn parse(text: &str) -> Self {
        let head: Vec<String> = text.lines().take_while(|line| *line != LINE).map(str::to_owned).collect();
        let is_step = |line: &&String| !line.starts_with('#') && !line.trim().is_empty();
        Self { steps: head.iter().filter(is_step).cloned().collect(), head }
    }

    /// The text of the paragraph with this output.
    pub(crate) fn with(&self, seen: &[String]) -> String {
        let mut lines = self.head.clone();
        if !seen.is_empty() {
            lines.push(LINE.to_owned());
            lines.extend_from_slice(seen);
        }
        lines.join("\n")
    }
}
