//! Which characters in text from clients must not reach a terminal or a log as they are.

/// Whether a character can move the cursor, begin a line, reorder the text around it, or is invisible.
///
/// These are Unicode's controls (Cc), the line and paragraph separators, all characters with the property
/// Default_Ignorable_Code_Point (which includes Bidi_Control), and the remaining format characters that have no glyph.
#[must_use]
pub const fn is_harmful(c: char) -> bool {
    if c.is_ascii() {
        return c.is_ascii_control();
    }
    matches!(
        c,
        '\u{80}'..='\u{9f}'
            | '\u{ad}' // soft hyphen
            | '\u{34f}' // combining grapheme joiner
            | '\u{61c}' // Arabic letter mark
            | '\u{115f}' | '\u{1160}' | '\u{3164}' | '\u{ffa0}' // Hangul fillers
            | '\u{17b4}' | '\u{17b5}' // Khmer inherent vowels
            | '\u{180b}'..='\u{180f}' // Mongolian selectors
            | '\u{200b}'..='\u{200f}' // zero-width characters, direction marks
            | '\u{2028}'..='\u{202e}' // separators, embeddings, overrides
            | '\u{2060}'..='\u{206f}' // word joiner, invisible operators, isolates
            | '\u{fe00}'..='\u{fe0f}' // variation selectors
            | '\u{feff}' // byte order mark
            | '\u{fff0}'..='\u{fffb}' // reserved, interlinear annotations
            | '\u{13430}'..='\u{1343f}' // controls for hieroglyphs
            | '\u{1bca0}'..='\u{1bca3}' // controls for shorthand
            | '\u{1d173}'..='\u{1d17a}' // controls for musical notation
            | '\u{e0000}'..='\u{e0fff}' // tags, more variation selectors
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_and_invisible_characters_are_harmful() {
        assert!(('\0'..=char::MAX).filter(|c| c.is_control()).all(is_harmful));
        let bidirectional =
            "\u{61c}\u{200e}\u{200f}\u{202a}\u{202b}\u{202c}\u{202d}\u{202e}\u{2066}\u{2067}\u{2068}\u{2069}";
        let invisible =
            "\u{ad}\u{200b}\u{200d}\u{2060}\u{3164}\u{fe0f}\u{feff}\u{e0001}\u{e0041}\u{e0100}\u{2028}\u{2029}";
        assert!(bidirectional.chars().chain(invisible.chars()).all(is_harmful));
    }

    #[test]
    fn the_letters_of_all_scripts_are_harmless() {
        assert!(!"a ~ü€e\u{301}Жשלוםسلام日本語한글हिन्दी😀…".contains(is_harmful));
    }
}
