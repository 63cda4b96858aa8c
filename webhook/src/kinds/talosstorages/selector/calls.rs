//! Parses calls of functions and macros.

use super::SelectorError;
use super::lexer::Token;
use super::parser::{Parser, Part, require_bool};
use super::types::{self, Call, Type};

/// Reserved words, which cannot be variables.
const RESERVED: [&str; 16] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
];

impl<'a> Parser<'a> {
    /// Parses a call after its name, starting at the opening parenthesis.
    pub(super) fn call(
        &mut self,
        name: &'a str,
        at: usize,
        on: Option<&Part>,
    ) -> Result<Part, SelectorError> {
        let opened = self.at;
        self.advance()?;
        let begins = on.map_or(at, |on| on.at);
        let ty = match (name, on) {
            ("has", None) => self.has(),
            ("all" | "exists" | "exists_one" | "map" | "filter", Some(on)) => self.each(name, on),
            _ => self.function(name, at, on.map(|on| &on.ty)),
        }?;
        self.expect_closing(opened, ")")?;
        Ok(Part::new(ty, begins))
    }

    fn has(&mut self) -> Result<Type, SelectorError> {
        let field = self.expression()?;
        if field.is_field {
            return Ok(Type::Bool);
        }
        Err(SelectorError::new(
            field.at,
            "has() requires a field, as in has(disk.model)",
        ))
    }

    fn function(
        &mut self,
        name: &str,
        at: usize,
        on: Option<&Type>,
    ) -> Result<Type, SelectorError> {
        let given = self.arguments()?;
        match types::function(name, on, &given) {
            Call::Gives(ty) => Ok(ty),
            Call::Misused => Err(misused(at, name, on, &given)),
            Call::Unknown => Err(SelectorError::new(
                at,
                format!("there is no function {name:?}"),
            )),
        }
    }

    fn arguments(&mut self) -> Result<Vec<Type>, SelectorError> {
        let mut given = Vec::new();
        if self.next_is(")") {
            return Ok(given);
        }
        loop {
            given.push(self.expression()?.ty);
            if !self.accept(",")? {
                return Ok(given);
            }
        }
    }

    /// Parses a macro over the elements of a list or the keys of a map.
    fn each(&mut self, name: &str, over: &Part) -> Result<Type, SelectorError> {
        let element = match &over.ty {
            Type::List(of) => of.as_ref().clone(),
            Type::Map(entry) => entry.0.clone(),
            Type::Dyn | Type::Unsure => Type::Unsure,
            other => {
                return Err(SelectorError::new(
                    over.at,
                    format!("{name}() requires a list, but this has type {other}"),
                ));
            }
        };
        let Token::Name(variable) = self.token else {
            return Err(self.unexpected());
        };
        if RESERVED.contains(&variable) {
            return Err(self.unexpected());
        }
        self.advance()?;
        if !self.accept(",")? {
            return Err(self.unexpected());
        }
        self.names.push((variable, element.clone()));
        let first = self.expression()?;
        let result = if name == "map" {
            let of = if self.accept(",")? {
                require_bool(&first)?;
                self.expression()?
            } else {
                first
            };
            types::list(of.ty)
        } else {
            require_bool(&first)?;
            if name == "filter" {
                types::list(element)
            } else {
                Type::Bool
            }
        };
        self.names.pop();
        Ok(result)
    }
}

fn misused(at: usize, name: &str, on: Option<&Type>, given: &[Type]) -> SelectorError {
    let given: Vec<String> = given.iter().map(ToString::to_string).collect();
    let given = if given.is_empty() {
        "nothing".to_owned()
    } else {
        given.join(" and ")
    };
    let on = on.map_or_default(|on| format!(" on {on}"));
    SelectorError::new(at, format!("{name}(){on} does not accept {given}"))
}
