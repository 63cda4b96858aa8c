//! Parses an expression by the grammar of CEL and determines the type of each part, without building a tree.

use super::lexer::{self, Token};
use super::types::{self, FIELDS, LISTS, Type, UNITS};
use super::{NESTED, SelectorError};

/// Packages with their own types and values, which are not checked here.
const PACKAGES: [&str; 2] = ["google", "talos"];

/// Parses a whole expression.
pub(super) fn read(text: &str) -> Result<Type, SelectorError> {
    let mut parser = Parser {
        text,
        token: Token::End,
        at: 0,
        end: 0,
        depth: 0,
        names: Vec::new(),
    };
    parser.advance()?;
    let part = parser.expression()?;
    match parser.token {
        Token::End => Ok(part.ty),
        _ => Err(parser.unexpected()),
    }
}

pub(super) struct Parser<'a> {
    text: &'a str,
    /// The next token, with its start and end.
    pub(super) token: Token<'a>,
    pub(super) at: usize,
    end: usize,
    /// Nesting depth of the current expression.
    depth: usize,
    /// The variables of the enclosing macros, innermost last.
    pub(super) names: Vec<(&'a str, Type)>,
}

/// A parsed part of an expression.
pub(super) struct Part {
    pub(super) ty: Type,
    pub(super) at: usize,
    /// Whether it is a field selection, which has() requires.
    pub(super) is_field: bool,
}

impl Part {
    pub(super) fn new(ty: Type, at: usize) -> Self {
        Self {
            ty,
            at,
            is_field: false,
        }
    }
}

impl<'a> Parser<'a> {
    pub(super) fn advance(&mut self) -> Result<(), SelectorError> {
        (self.token, self.at, self.end) = lexer::next(self.text, self.end)?;
        Ok(())
    }

    pub(super) fn next_is(&self, sign: &str) -> bool {
        matches!(self.token, Token::Sign(it) if it == sign)
    }

    /// Consumes the sign if it is the next token.
    pub(super) fn accept(&mut self, sign: &str) -> Result<bool, SelectorError> {
        let there = self.next_is(sign);
        if there {
            self.advance()?;
        }
        Ok(there)
    }

    /// Consumes the sign that closes the bracket at `opened`.
    pub(super) fn expect_closing(
        &mut self,
        opened: usize,
        sign: &str,
    ) -> Result<(), SelectorError> {
        if self.accept(sign)? {
            Ok(())
        } else if self.token == Token::End {
            let bracket = format!("{:?}", &self.text[opened..=opened]);
            Err(SelectorError::unclosed(opened, &bracket))
        } else {
            Err(self.unexpected())
        }
    }

    pub(super) fn unexpected(&self) -> SelectorError {
        match &self.text[self.at..self.end] {
            "" => SelectorError::new(self.at, "unexpected end of the expression"),
            word => SelectorError::new(self.at, format!("unexpected {word:?}")),
        }
    }

    /// Parses `or` or `or ? or : expression`. The rest is split into small functions to keep the stack frames of nested
    /// expressions small.
    pub(super) fn expression(&mut self) -> Result<Part, SelectorError> {
        self.depth += 1;
        if self.depth > NESTED {
            return Err(nested_too_deeply(self.at));
        }
        let mut part = self.binary(0);
        if self.next_is("?") && part.is_ok() {
            part = self.choice(&part?);
        }
        self.depth -= 1;
        part
    }

    fn choice(&mut self, condition: &Part) -> Result<Part, SelectorError> {
        require_bool(condition)?;
        self.advance()?;
        let yes = self.binary(0)?;
        if !self.accept(":")? {
            return Err(self.unexpected());
        }
        let no = self.expression()?;
        let why = format!(
            "both results must have the same type, but are {} and {}",
            yes.ty, no.ty
        );
        let ty = yes
            .ty
            .join(&no.ty)
            .ok_or_else(|| SelectorError::new(no.at, why))?;
        Ok(Part::new(ty, condition.at))
    }

    /// Parses binary operators with at least the precedence `least`, from left to right.
    fn binary(&mut self, least: u8) -> Result<Part, SelectorError> {
        let mut left = self.unary();
        while let Token::Sign(sign) = self.token
            && let Some(binds) = binds(sign).filter(|binds| *binds >= least)
            && left.is_ok()
        {
            left = self.operation(&left?, sign, binds);
        }
        left
    }

    fn operation(&mut self, left: &Part, sign: &str, binds: u8) -> Result<Part, SelectorError> {
        let at = self.at;
        self.advance()?;
        let right = self.binary(binds + 1)?;
        let ty = types::operator(sign, &left.ty, &right.ty);
        let ty = ty.ok_or_else(|| mismatch(at, sign, &left.ty, &right.ty))?;
        Ok(Part::new(ty, left.at))
    }

    fn unary(&mut self) -> Result<Part, SelectorError> {
        if let Token::Sign(sign @ ("!" | "-")) = self.token {
            return self.signed(sign);
        }
        self.check_int_range()?;
        self.member()
    }

    fn signed(&mut self, sign: &str) -> Result<Part, SelectorError> {
        let (at, mut signs) = (self.at, 0);
        while self.accept(sign)? {
            signs += 1;
        }
        if sign != "-" || signs != 1 {
            self.check_int_range()?;
        }
        let part = self.member()?;
        // An even number of signs has no effect, whatever the type.
        if signs % 2 == 0 {
            return Ok(part);
        }
        let ty = match (sign, part.ty) {
            ("!", of) if of.may_be(&Type::Bool) => Type::Bool,
            ("-", of @ (Type::Int | Type::Double)) => of,
            ("-", Type::Dyn | Type::Unsure) => Type::Unsure,
            (_, of) => {
                return Err(SelectorError::new(
                    at,
                    format!("{sign:?} cannot be applied to {of}"),
                ));
            }
        };
        Ok(Part::new(ty, at))
    }

    /// Rejects a number that is valid only after a single minus.
    fn check_int_range(&self) -> Result<(), SelectorError> {
        match self.token {
            Token::Int {
                only_negative: true,
            } => Err(SelectorError::new(self.at, "the number is too large")),
            _ => Ok(()),
        }
    }

    fn member(&mut self) -> Result<Part, SelectorError> {
        let mut part = self.primary();
        while part.is_ok() && (self.next_is("[") || self.next_is(".")) {
            part = self.suffix(part?);
        }
        part
    }

    fn suffix(&mut self, of: Part) -> Result<Part, SelectorError> {
        if self.next_is("[") {
            self.index(&of)
        } else {
            self.select(of)
        }
    }

    fn index(&mut self, of: &Part) -> Result<Part, SelectorError> {
        let at = self.at;
        self.advance()?;
        let by = self.expression()?;
        self.expect_closing(at, "]")?;
        let why = format!("{} cannot be indexed by {}", of.ty, by.ty);
        let ty = types::index(&of.ty, &by.ty).ok_or_else(|| SelectorError::new(at, why))?;
        Ok(Part::new(ty, of.at))
    }

    fn select(&mut self, of: Part) -> Result<Part, SelectorError> {
        self.advance()?;
        let (Token::Name(name) | Token::Escaped(name)) = self.token else {
            return Err(self.unexpected());
        };
        let (at, may_be_called) = (self.at, self.token == Token::Name(name));
        self.advance()?;
        if may_be_called && self.next_is("(") {
            self.call(name, at, Some(&of))
        } else {
            field(name, at, of)
        }
    }

    fn primary(&mut self) -> Result<Part, SelectorError> {
        match self.token {
            Token::Sign("(") => self.nested(),
            Token::Sign("[") => self.list(),
            Token::Sign("{") => self.map(),
            Token::Sign(".") => self.absolute(),
            Token::Name(name) => self.name(name),
            _ => self.literal(),
        }
    }

    fn nested(&mut self) -> Result<Part, SelectorError> {
        let at = self.at;
        self.advance()?;
        let inner = self.expression()?;
        self.expect_closing(at, ")")?;
        Ok(Part::new(inner.ty, inner.at))
    }

    fn absolute(&mut self) -> Result<Part, SelectorError> {
        self.advance()?;
        match self.token {
            Token::Name(name) => self.name(name),
            _ => Err(self.unexpected()),
        }
    }

    fn literal(&mut self) -> Result<Part, SelectorError> {
        // After "!", a minus belongs to the number; elsewhere it was already parsed.
        let at = self.at;
        if self.accept("-")? && !matches!(self.token, Token::Int { .. } | Token::Double) {
            return Err(self.unexpected());
        }
        let ty = match self.token {
            Token::Int { .. } => Type::Int,
            Token::UInt => Type::UInt,
            Token::Double => Type::Double,
            Token::Text => Type::Text,
            Token::Bytes => Type::Bytes,
            Token::Sign("true" | "false") => Type::Bool,
            Token::Sign("null") => Type::Null,
            _ => return Err(self.unexpected()),
        };
        self.advance()?;
        Ok(Part::new(ty, at))
    }

    fn name(&mut self, name: &'a str) -> Result<Part, SelectorError> {
        let at = self.at;
        self.advance()?;
        if self.next_is("(") {
            return self.call(name, at, None);
        }
        let given = self.names.iter().rev().find(|(given, _)| *given == name);
        let ty = match given {
            Some((_, ty)) => ty.clone(),
            None if PACKAGES.contains(&name) => self.package()?,
            None => types::name(name).ok_or_else(|| unknown(name, at))?,
        };
        Ok(Part::new(ty, at))
    }

    /// Parses the rest of a package name, and a message literal after it.
    fn package(&mut self) -> Result<Type, SelectorError> {
        while self.accept(".")? {
            let Token::Name(_) = self.token else {
                return Err(self.unexpected());
            };
            self.advance()?;
        }
        let opened = self.at;
        if self.accept("{")? {
            self.lone_comma(self.next_is(","))?;
            while let Token::Name(_) | Token::Escaped(_) = self.token {
                self.advance()?;
                if !self.accept(":")? {
                    return Err(self.unexpected());
                }
                self.expression()?;
                if !self.accept(",")? {
                    break;
                }
            }
            self.expect_closing(opened, "}")?;
        }
        Ok(Type::Unsure)
    }

    fn list(&mut self) -> Result<Part, SelectorError> {
        let at = self.at;
        self.advance()?;
        let mut of = None;
        while !self.next_is("]") && !self.next_is(",") {
            let element = self.expression()?;
            of = Some(joined(of, element.ty));
            if !self.accept(",")? {
                break;
            }
        }
        self.lone_comma(of.is_none())?;
        self.expect_closing(at, "]")?;
        Ok(Part::new(types::list(of.unwrap_or(Type::Unsure)), at))
    }

    /// Accepts the trailing comma without any element.
    fn lone_comma(&mut self, is_empty: bool) -> Result<(), SelectorError> {
        if is_empty {
            self.accept(",")?;
        }
        Ok(())
    }

    fn map(&mut self) -> Result<Part, SelectorError> {
        let at = self.at;
        self.advance()?;
        let (mut keys, mut values) = (None, None);
        while !self.next_is("}") && !self.next_is(",") {
            keys = Some(joined(keys, self.expression()?.ty));
            if !self.accept(":")? {
                return Err(self.unexpected());
            }
            values = Some(joined(values, self.expression()?.ty));
            if !self.accept(",")? {
                break;
            }
        }
        self.lone_comma(keys.is_none())?;
        self.expect_closing(at, "}")?;
        let (keys, values) = (keys.unwrap_or(Type::Unsure), values.unwrap_or(Type::Unsure));
        Ok(Part::new(types::map(keys, values), at))
    }
}

fn field(name: &str, at: usize, of: Part) -> Result<Part, SelectorError> {
    let why = |of| match of {
        Type::Disk => {
            let fields = FIELDS.iter().map(|(field, _)| *field).chain(LISTS);
            let fields: Vec<&str> = fields.collect();
            format!("a disk has no field {name:?}, only {}", fields.join(", "))
        }
        other => format!("type {other} has no field {name:?}"),
    };
    let ty = types::field(of.ty, name).map_err(|of| SelectorError::new(at, why(of)))?;
    Ok(Part {
        ty,
        at: of.at,
        is_field: true,
    })
}

fn nested_too_deeply(at: usize) -> SelectorError {
    SelectorError::new(at, format!("more than {NESTED} nested expressions"))
}

fn binds(sign: &str) -> Option<u8> {
    match sign {
        "||" => Some(0),
        "&&" => Some(1),
        "==" | "!=" | "<" | "<=" | ">" | ">=" | "in" => Some(2),
        "+" | "-" => Some(3),
        "*" | "/" | "%" => Some(4),
        _ => None,
    }
}

fn joined(of: Option<Type>, element: Type) -> Type {
    match of {
        None => element,
        Some(of) => of.join(&element).unwrap_or(Type::Unsure),
    }
}

pub(super) fn require_bool(part: &Part) -> Result<(), SelectorError> {
    if part.ty.may_be(&Type::Bool) {
        return Ok(());
    }
    Err(SelectorError::new(
        part.at,
        format!("this has type {}, but must be true or false", part.ty),
    ))
}

fn mismatch(at: usize, sign: &str, left: &Type, right: &Type) -> SelectorError {
    let help = match (left, right) {
        (Type::UInt, Type::Int) | (Type::Int, Type::UInt) => {
            ": sizes are uint, so write a number as 100u"
        }
        _ => "",
    };
    SelectorError::new(
        at,
        format!("{sign:?} cannot be applied to {left} and {right}{help}"),
    )
}

fn unknown(name: &str, at: usize) -> SelectorError {
    let units = UNITS.join(", ");
    SelectorError::new(
        at,
        format!("unknown name {name:?}; use disk, system_disk or the units {units}"),
    )
}
