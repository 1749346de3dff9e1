//! Translates Java's regular expressions for `fancy_regex`.
//!
//! The two read much of the same text differently. In Java, `\w`, `\p{Alpha}` and `(?i)` cover only
//! ASCII, and `[\w-.]` is valid. A difference could give a certificate another user's name, so
//! flags, classes and escapes are all spelled out here, and unknown ones are rejected.

/// A translated pattern.
pub(super) struct Pattern {
    pub(super) text: String,
    /// The name of each capturing group, if it has one. In `text`, groups have only numbers.
    pub(super) groups: Vec<Option<String>>,
}

pub(super) fn translate(java: &str) -> Result<Pattern, String> {
    let java = unquote(java);
    let mut reader = Reader { rest: &java, flags: String::new(), groups: Vec::new() };
    // The flags outside each open group.
    let mut outer = Vec::new();
    let mut text = String::new();
    while let Some(letter) = reader.token() {
        text += &match letter {
            '(' => {
                let flags = reader.flags.clone();
                let Some(opening) = reader.group()? else { continue };
                outer.push(flags);
                opening
            }
            ')' => {
                reader.flags = outer.pop().ok_or("a ) has no (")?;
                ")".to_owned()
            }
            _ => reader.element(letter)?,
        };
    }
    match outer.is_empty() {
        true => Ok(Pattern { text, groups: reader.groups }),
        false => Err("a ) is missing".to_owned()),
    }
}

/// Replaces the text between `\Q` and `\E` with escapes.
fn unquote(mut java: &str) -> String {
    let mut text = String::new();
    while let Some((before, after)) = java.split_once('\\') {
        text += before;
        let mut letters = after.chars();
        let letter = letters.next();
        java = letters.as_str();
        if letter == Some('Q') {
            let (quoted, rest) = java.split_once("\\E").unwrap_or((java, ""));
            text.extend(quoted.chars().map(escaped));
            java = rest;
        } else {
            text.push('\\');
            text.extend(letter);
        }
    }
    text + java
}

fn escaped(letter: char) -> String {
    format!("\\x{{{:x}}}", u32::from(letter))
}

/// What matches one character.
enum Item {
    Letter(char),
    /// A class with its brackets.
    Class(String),
}

struct Reader<'a> {
    rest: &'a str,
    /// The letters of the flags in effect.
    flags: String,
    groups: Vec<Option<String>>,
}

impl<'a> Reader<'a> {
    fn letter(&mut self) -> Option<char> {
        let letter = self.rest.chars().next()?;
        self.rest = &self.rest[letter.len_utf8()..];
        Some(letter)
    }

    /// The next character, apart from the spaces and comments that `(?x)` allows.
    fn token(&mut self) -> Option<char> {
        loop {
            match self.letter()? {
                '#' if self.has('x') => {
                    self.rest = self.rest.split_once('\n').unwrap_or_default().1
                }
                letter if self.has('x') && letter.is_ascii_whitespace() => {}
                letter => return Some(letter),
            }
        }
    }

    fn skip(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn until(&mut self, end: char) -> Result<&'a str, String> {
        let (text, rest) = self.rest.split_once(end).ok_or(format!("a {end} is missing"))?;
        self.rest = rest;
        Ok(text)
    }

    fn take(&mut self, len: usize) -> Result<&'a str, String> {
        let (text, rest) = self.rest.split_at_checked(len).ok_or("an escape is incomplete")?;
        self.rest = rest;
        Ok(text)
    }

    fn has(&self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    /// Reads what follows a `(`. Returns the group's opening, or `None` if it only sets flags.
    fn group(&mut self) -> Result<Option<String>, String> {
        if let Some(kind) = ["?=", "?!", "?<=", "?<!", "?>"].iter().find(|kind| self.skip(kind)) {
            return Ok(Some(format!("({kind}")));
        }
        let is_named = self.skip("?<") || self.skip("?P<");
        if is_named || !self.skip("?") {
            let name = is_named.then(|| self.until('>')).transpose()?;
            self.groups.push(name.map(str::to_owned));
            return Ok(Some("(".to_owned()));
        }
        let mut enables = true;
        loop {
            match self.letter().ok_or("a ) is missing")? {
                ')' => return Ok(None),
                ':' => return Ok(Some("(?:".to_owned())),
                '-' => enables = false,
                flag if !"idmsuxU".contains(flag) => return Err(format!("{flag} is not a flag")),
                flag if enables => self.flags.push(flag),
                flag => self.flags.retain(|other| other != flag),
            }
        }
    }

    /// Translates anything but a parenthesis.
    fn element(&mut self, letter: char) -> Result<String, String> {
        let class = match (letter, self.rest.chars().next()) {
            ('^' | '$', _) if self.has('m') => return Ok(format!("(?mR:{letter})")),
            ('^' | '$' | '|' | '*' | '+' | '?', _) => return Ok(letter.to_string()),
            ('{', Some('0'..='9')) => return Ok(format!("{{{}}}", self.until('}')?)),
            ('{', _) => return Err("a number must follow {".to_owned()),
            ('\\', Some('A' | 'z' | 'Z' | 'b' | 'B' | 'R')) => {
                return Ok(format!("\\{}", self.take(1)?));
            }
            ('\\', Some('1'..='9' | 'k')) => return self.back_reference(),
            ('.', _) if self.has('s') => "(?s:.)".to_owned(),
            ('.', _) if self.has('d') => ".".to_owned(),
            ('.', _) => r"[^\n\r\x{85}\x{2028}\x{2029}]".to_owned(),
            ('[', _) => self.class(0)?,
            _ => match self.item(letter)? {
                Item::Letter(letter) if !self.has('i') => escaped(letter),
                Item::Letter(letter) => format!("[{}]", self.range(letter, letter)),
                Item::Class(class) => return Ok(class),
            },
        };
        let folds_unicode = self.has('i') && (self.has('u') || self.has('U'));
        Ok(if folds_unicode { format!("(?i:{class})") } else { class })
    }

    fn back_reference(&mut self) -> Result<String, String> {
        let group = if self.skip("k<") {
            let name = self.until('>')?;
            group_number(&self.groups, name)?
        } else {
            // A second digit counts only if there are that many groups.
            let longer = self.rest.get(..2).and_then(|digits| digits.parse::<usize>().ok());
            let len = if longer.is_some_and(|it| it <= self.groups.len()) { 2 } else { 1 };
            self.take(len)?.parse().map_err(|_| "a < must follow \\k")?
        };
        Ok(format!("(?{}:\\{group})", if self.has('i') { "i" } else { "" }))
    }

    /// Reads what follows a `[`.
    fn class(&mut self, depth: usize) -> Result<String, String> {
        if depth == DEPTH_MAX {
            return Err(format!("classes are nested more than {DEPTH_MAX} deep"));
        }
        // Java reads `[[:alpha:]]` as a list of letters, and most other tools as a POSIX class.
        let name = self.rest.strip_prefix(':').and_then(|rest| rest.split_once(":]"));
        if depth > 0 && name.is_some_and(|(name, _)| !name.contains(']')) {
            return Err("Java has no classes like [:alpha:], so use \\p{Alpha}".to_owned());
        }
        let negation = if self.skip("^") { "^" } else { "" };
        let mut items = String::new();
        loop {
            let item = match self.token().ok_or("a ] is missing")? {
                ']' if !items.is_empty() => return Ok(format!("[{negation}{items}]")),
                '[' => self.class(depth + 1)?,
                '&' if self.skip("&") => "&&".to_owned(),
                letter => match self.item(letter)? {
                    Item::Class(class) => class,
                    Item::Letter(first) => {
                        let last = self.range_end(first)?;
                        self.range(first, last)
                    }
                },
            };
            items += &item;
        }
    }

    /// The end of the range that starts with `first`, or `first` if it stands alone.
    fn range_end(&mut self, first: char) -> Result<char, String> {
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.skip("-") {
            return Ok(first);
        }
        let letter = self.token().ok_or("a ] is missing")?;
        match self.item(letter)? {
            Item::Letter(last) if last >= first => Ok(last),
            _ => Err(format!("the range from {first} is invalid")),
        }
    }

    /// A range within a class. With `(?i)`, its ASCII letters are added in both cases.
    fn range(&self, first: char, last: char) -> String {
        let letters =
            (first..=last.min('z')).filter(|it| self.has('i') && it.is_ascii_alphabetic());
        let cases = letters.flat_map(|it| [it.to_ascii_lowercase(), it.to_ascii_uppercase()]);
        format!("{}-{}{}", escaped(first), escaped(last), cases.collect::<String>())
    }

    /// Reads a character, or an escape that is valid both inside and outside a class.
    fn item(&mut self, letter: char) -> Result<Item, String> {
        if letter != '\\' {
            return Ok(Item::Letter(letter));
        }
        let letter = self.letter().ok_or("it ends with a backslash")?;
        let items = match letter.to_ascii_lowercase() {
            'd' => self.property("Digit"),
            's' => self.property("Space"),
            'w' => if self.has('U') { r"\w" } else { "[:word:]" }.to_owned(),
            'h' => r"\t\p{Zs}\x{180e}".to_owned(),
            'v' => r"\n-\r\x{85}\x{2028}\x{2029}".to_owned(),
            'p' => {
                let name = if self.skip("{") { self.until('}')? } else { self.take(1)? };
                if name.starts_with("In") {
                    return Err(format!("the block {name} is not supported, so use a range"));
                }
                self.property(name)
            }
            _ => return self.escaped_letter(letter).map(Item::Letter),
        };
        let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
        Ok(Item::Class(format!("[{negation}{items}]")))
    }

    fn escaped_letter(&mut self, letter: char) -> Result<char, String> {
        let (digits, radix) = match letter {
            't' => return Ok('\t'),
            'n' => return Ok('\n'),
            'r' => return Ok('\r'),
            'f' => return Ok('\x0c'),
            'a' => return Ok('\x07'),
            'e' => return Ok('\x1b'),
            'x' if self.skip("{") => (self.until('}')?, 16),
            'x' => (self.take(2)?, 16),
            'u' => (self.take(4)?, 16),
            '0' => {
                let most = if self.rest.starts_with(['0', '1', '2', '3']) { 3 } else { 2 };
                let len = self.rest.chars().take(most).take_while(|it| it.is_digit(8)).count();
                (self.take(len)?, 8)
            }
            _ if letter.is_ascii_alphanumeric() => {
                return Err(format!("\\{letter} is not supported"));
            }
            _ => return Ok(letter),
        };
        let code = u32::from_str_radix(digits, radix).ok().and_then(char::from_u32);
        code.ok_or_else(|| format!("\\{letter}{digits} is not a character"))
    }

    /// The items of a class for `\p{name}`.
    fn property(&self, name: &str) -> String {
        let name = match name {
            "Lower" | "Upper" if self.has('i') => "Alpha",
            "Ll" | "Lu" | "Lt" if self.has('i') => "LC",
            "javaLetterOrDigit" => return r"\p{L}\p{Nd}".to_owned(),
            _ => name,
        };
        let bare = name.strip_prefix("Is").or(name.strip_prefix("java")).unwrap_or(name);
        match POSIX.iter().find(|(posix, _)| *posix == bare) {
            Some(_) if bare == name && !self.has('U') => format!("[:{}:]", name.to_lowercase()),
            Some((_, unicode)) => (*unicode).to_owned(),
            None => format!("\\p{{{bare}}}"),
        }
    }
}

/// The number of the group with this name.
pub(super) fn group_number(groups: &[Option<String>], name: &str) -> Result<usize, String> {
    let index = groups.iter().position(|group| group.as_deref() == Some(name));
    Ok(1 + index.ok_or_else(|| format!("there is no group named {name}"))?)
}

const DEPTH_MAX: usize = 32;

/// The POSIX classes, each with what it covers beyond ASCII under `(?U)`.
const POSIX: [(&str, &str); 12] = [
    ("Alnum", r"\p{Alphabetic}\p{Nd}"),
    ("Alpha", r"\p{Alphabetic}"),
    ("Blank", r"\t\p{Zs}"),
    ("Cntrl", r"\p{Cc}"),
    ("Digit", r"\p{Nd}"),
    ("Graph", r"[^\s\p{Cc}\p{Cn}]"),
    ("Lower", r"\p{Lowercase}"),
    ("Print", r"[^\s\p{Cc}\p{Cn}]\p{Zs}"),
    ("Punct", r"\p{P}"),
    ("Space", r"\s"),
    ("Upper", r"\p{Uppercase}"),
    ("XDigit", r"\p{Nd}\p{Hex_Digit}"),
];
