//! Texts with wildcards and variables. They are split into tokens when the policy is parsed, so nothing that
//! a request supplies is ever read as syntax.

use std::borrow::Cow;

use crate::key::Key;
use crate::question::{Fact, Question};

#[derive(Clone, Debug, PartialEq, Eq)]
enum Token {
    Literal(char),
    /// `?`
    One,
    /// `*`
    Any,
    /// A condition key and its default value. Until the variable is resolved, it matches any text, like `*`.
    Variable(Box<(Key, Option<String>)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pattern(Vec<Token>);

impl Token {
    /// Parses what stands between `${` and `}`.
    fn variable(text: &str) -> Option<Token> {
        if ["*", "?", "$"].contains(&text) {
            return text.chars().next().map(Token::Literal);
        }
        let (name, default) = match text.split_once(',') {
            Some((name, default)) => {
                (name, Some(default.trim().strip_prefix('\'')?.strip_suffix('\'')?.into()))
            }
            None => (text, None),
        };
        let key = Key::parse(name.trim())?;
        (key.is_identity() || matches!(key, Key::PrincipalType | Key::ResourceAccount))
            .then(|| Token::Variable(Box::new((key, default))))
    }

    fn is_run(&self) -> bool {
        matches!(self, Token::Any | Token::Variable(_))
    }

    fn accepts(&self, found: char) -> bool {
        *self == Token::One || *self == Token::Literal(found)
    }
}

impl Pattern {
    pub fn parse(text: &str, has_wildcards: bool) -> Result<Pattern, String> {
        let mut tokens = Vec::new();
        let mut rest = text.chars();
        while let Some(next) = rest.next() {
            tokens.push(match (next, rest.as_str().strip_prefix('{')) {
                ('$', Some(opened)) => {
                    let (name, after) =
                        opened.split_once('}').ok_or_else(|| format!("{text:?} lacks a }}"))?;
                    rest = after.chars();
                    Token::variable(name)
                        .ok_or_else(|| format!("the variable ${{{name}}} cannot be enforced"))?
                }
                ('*', _) if has_wildcards => Token::Any,
                ('?', _) if has_wildcards => Token::One,
                _ => Token::Literal(next),
            });
        }
        Ok(Pattern(tokens))
    }

    /// Substitutes the values of the variables, or returns `None` if a variable has no value. An unsigned
    /// request gets only the defaults, so that a policy that gives each access key its own folder gives none
    /// to the public.
    pub fn resolve(&self, question: &Question) -> Option<Cow<'_, Pattern>> {
        if !self.0.iter().any(|token| matches!(token, Token::Variable(_))) {
            return Some(Cow::Borrowed(self));
        }
        let mut tokens = Vec::new();
        for token in &self.0 {
            let Token::Variable(variable) = token else {
                tokens.push(token.clone());
                continue;
            };
            let (key, default) = &**variable;
            let value = match question.fact(key) {
                Fact::Values(mut values) if question.principal.is_some() => values.pop(),
                _ => None,
            };
            tokens.extend(value.as_ref().or(default.as_ref())?.chars().map(Token::Literal));
        }
        Some(Cow::Owned(Pattern(tokens)))
    }

    /// Returns the only text that matches, unless there are wildcards or variables.
    pub fn literal(&self) -> Option<String> {
        self.0.iter().map(|token| if let Token::Literal(it) = token { Some(*it) } else { None }).collect()
    }

    pub fn matches(&self, text: &str) -> bool {
        let mut tokens = self.0.iter();
        let mut text = text.chars();
        // Where to backtrack after a mismatch: the tokens after the last `*`, and the text that this `*` has
        // not consumed.
        let mut retry = None;
        loop {
            let wanted = tokens.next();
            if wanted.is_some_and(Token::is_run) {
                retry = Some((tokens.clone(), text.clone()));
                continue;
            }
            match (wanted, text.next()) {
                (None, None) => return true,
                (Some(wanted), Some(found)) if wanted.accepts(found) => {}
                _ => {
                    let Some((after_star, rest)) = &mut retry else { return false };
                    if rest.next().is_none() {
                        return false;
                    }
                    tokens = after_star.clone();
                    text = rest.clone();
                }
            }
        }
    }

    /// Returns true if every text that begins with the prefix is certain to match.
    pub fn matches_all_under(&self, prefix: &str) -> bool {
        self.0.last() == Some(&Token::Any) && self.matches(prefix)
    }

    /// Returns true if some text that begins with the prefix matches.
    pub fn matches_some_under(&self, prefix: &str) -> bool {
        let mut tokens = self.0.iter();
        for found in prefix.chars() {
            match tokens.next() {
                Some(token) if token.is_run() => return true,
                Some(token) if token.accepts(found) => {}
                _ => return false,
            }
        }
        true
    }

    /// Returns true if the pattern matches some text that consists of `prefix` and at least one more
    /// character.
    pub fn matches_beyond(&self, prefix: &str) -> bool {
        self.matches_some_under(prefix)
            && (self.0.iter().any(Token::is_run) || self.0.len() > prefix.chars().count())
    }
}
