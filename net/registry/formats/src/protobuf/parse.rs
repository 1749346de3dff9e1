//! The grammar of proto2 and proto3.

use super::limits::{Budget, NESTING_MAX, deeper};
use super::tokens::Tokens;
use super::tree::{
    Block, Enum, FIELD_NUMBER_MAX, Field, File, Import, Label, Message, Method, Range, Ranges,
    Service, Setting, Value, is_identifier,
};
use crate::Error;

pub(super) fn file(text: &str, budget: &mut Budget) -> Result<File, Error> {
    let mut parser = Parser { tokens: Tokens::new(text, budget)?, budget };
    let mut file = File::default();
    while parser.tokens.has_statement("")? {
        if parser.tokens.eat("service") {
            file.services.push(parser.service()?);
        } else if !parser.declaration(&mut file.top, 0)? {
            parser.header(&mut file)?;
        }
    }
    Ok(file)
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    budget: &'a mut Budget,
}

impl Parser<'_> {
    fn header(&mut self, file: &mut File) -> Result<(), Error> {
        let tokens = &mut self.tokens;
        if tokens.eat("edition") {
            file.set_syntax("editions")?;
        } else if file.syntax.is_none() && tokens.eat("syntax") {
            tokens.require("=")?;
            file.set_syntax(&tokens.string()?)?;
        } else if file.package.is_empty() && tokens.eat("package") {
            file.package = tokens.type_name()?.trim_start_matches('.').to_owned();
        } else if tokens.eat("import") {
            let kind = if tokens.eat("public") {
                Import::Public
            } else if tokens.eat("weak") {
                Import::Weak
            } else {
                Import::Plain
            };
            file.imports.push((kind, tokens.string()?));
        } else {
            return Err(tokens.expected("a declaration such as `message`"));
        }
        tokens.require(";")
    }

    /// Reads a statement that both files and messages may have, if one is next.
    fn declaration(&mut self, parent: &mut Message, depth: usize) -> Result<bool, Error> {
        if self.tokens.eat("message") {
            let name = self.tokens.identifier()?;
            parent.messages.push(self.message(name, depth)?);
        } else if self.tokens.eat("enum") {
            parent.enums.push(self.enumeration()?);
        } else if self.tokens.eat("extend") {
            let name = self.tokens.type_name()?;
            parent.extends.push(self.block(name, depth)?);
        } else {
            return self.option_statement(&mut parent.options);
        }
        Ok(true)
    }

    fn message(&mut self, name: String, depth: usize) -> Result<Message, Error> {
        let depth = deeper(depth, NESTING_MAX)?;
        let mut message = Message { name, ..Message::default() };
        self.tokens.require("{")?;
        while self.tokens.has_statement("}")? {
            if self.tokens.eat("oneof") {
                let name = self.tokens.identifier()?;
                message.oneofs.push(self.block(name, depth)?);
            } else if self.tokens.eat("reserved") {
                message.reserved.push(self.ranges(FIELD_NUMBER_MAX, true)?);
            } else if self.tokens.eat("extensions") {
                message.extensions.push(self.ranges(FIELD_NUMBER_MAX, false)?);
            } else if !self.declaration(&mut message, depth)? {
                message.fields.push(self.field(depth)?);
            }
        }
        Ok(message)
    }

    fn block(&mut self, name: String, depth: usize) -> Result<Block, Error> {
        let mut block = Block { name, ..Block::default() };
        self.tokens.require("{")?;
        while self.tokens.has_statement("}")? {
            if self.is_map() {
                return Err(self.tokens.error("a map cannot be in a `oneof` or an `extend`"));
            } else if !self.option_statement(&mut block.options)? {
                block.fields.push(self.field(depth)?);
            }
        }
        Ok(block)
    }

    fn is_map(&self) -> bool {
        self.tokens.peek(0) == "map" && self.tokens.peek(1) == "<"
    }

    fn field(&mut self, depth: usize) -> Result<Field, Error> {
        if self.is_map() {
            return self.map(depth);
        }
        let labels = [Label::Optional, Label::Required, Label::Repeated];
        let label =
            labels.into_iter().find(|label| self.tokens.eat(label.name())).unwrap_or_default();
        let type_name = self.tokens.type_name()?;
        let mut field = Field { label, type_name, ..self.numbered()? };
        if field.type_name == "group" && self.tokens.peek(0) == "{" {
            field.is_group = true;
            field.body = Some(Box::new(self.message(field.name.clone(), depth)?));
            field.type_name.clone_from(&field.name);
            field.name.make_ascii_lowercase();
        } else {
            self.tokens.require(";")?;
        }
        Ok(field)
    }

    fn map(&mut self, depth: usize) -> Result<Field, Error> {
        deeper(depth, NESTING_MAX)?;
        let mut entry = Box::<Message>::default();
        entry.options.push(Setting::new("map_entry", Value::Word("true".to_owned())));
        self.tokens.require("map")?;
        for (sign, name, number) in [("<", "key", 1), (",", "value", 2)] {
            self.tokens.require(sign)?;
            let type_name = self.tokens.type_name()?;
            entry.fields.push(Field {
                type_name,
                name: name.to_owned(),
                number,
                ..Field::default()
            });
        }
        if entry.map_key().is_none() {
            return Err(self.tokens.error("a map's key must be an integer, a bool or a string"));
        }
        self.tokens.require(">")?;
        let field = self.numbered()?;
        self.tokens.require(";")?;
        entry.name = field.entry_name();
        Ok(Field {
            label: Label::Repeated,
            type_name: entry.name.clone(),
            body: Some(entry),
            ..field
        })
    }

    /// `name = 1 [options]`
    fn numbered(&mut self) -> Result<Field, Error> {
        let name = self.tokens.identifier()?;
        self.tokens.require("=")?;
        Ok(Field {
            name,
            number: self.tokens.integer()?,
            options: self.option_list()?,
            ..Field::default()
        })
    }

    fn enumeration(&mut self) -> Result<Enum, Error> {
        let mut parsed = Enum { name: self.tokens.identifier()?, ..Enum::default() };
        self.tokens.require("{")?;
        while self.tokens.has_statement("}")? {
            let is_value = self.tokens.peek(1) == "=";
            if !is_value && self.tokens.eat("reserved") {
                parsed.reserved.push(self.ranges(i32::MAX, true)?);
            } else if is_value || !self.option_statement(&mut parsed.options)? {
                parsed.values.push(self.numbered()?);
                self.tokens.require(";")?;
            }
        }
        Ok(parsed)
    }

    fn ranges(&mut self, max: i32, is_reserved: bool) -> Result<Ranges, Error> {
        let tokens = &mut self.tokens;
        let mut ranges = Ranges::default();
        while ranges.items.is_empty() || tokens.eat(",") {
            ranges.items.push(if is_reserved && tokens.is_string() {
                Range::Name(tokens.string()?)
            } else {
                let first = tokens.integer()?;
                let last = if !tokens.eat("to") {
                    first
                } else if tokens.eat("max") {
                    max
                } else {
                    tokens.integer()?
                };
                Range::Numbers(first, last.min(max))
            });
        }
        if !is_reserved {
            // Descriptors and the normalised text repeat the options for each range.
            let start = self.tokens.offset();
            ranges.options = self.option_list()?;
            self.budget
                .spend((self.tokens.offset() - start).saturating_mul(ranges.items.len() - 1))?;
        }
        self.tokens.require(";")?;
        Ok(ranges)
    }

    fn service(&mut self) -> Result<Service, Error> {
        let mut service = Service { name: self.tokens.identifier()?, ..Service::default() };
        self.tokens.require("{")?;
        while self.tokens.has_statement("}")? {
            if !self.option_statement(&mut service.options)? {
                service.methods.push(self.method()?);
            }
        }
        Ok(service)
    }

    fn method(&mut self) -> Result<Method, Error> {
        self.tokens.require("rpc")?;
        let name = self.tokens.identifier()?;
        let request = self.argument()?;
        self.tokens.require("returns")?;
        let mut method = Method { name, options: Vec::new(), types: [request, self.argument()?] };
        if !self.tokens.eat(";") {
            self.tokens.require("{")?;
            while self.tokens.has_statement("}")? {
                if !self.option_statement(&mut method.options)? {
                    return Err(self.tokens.expected("`option`"));
                }
            }
        }
        Ok(method)
    }

    fn argument(&mut self) -> Result<(String, bool), Error> {
        self.tokens.require("(")?;
        let is_stream = self.tokens.eat("stream");
        let name = self.tokens.type_name()?;
        self.tokens.require(")")?;
        Ok((name, is_stream))
    }

    fn option_statement(&mut self, options: &mut Vec<Setting>) -> Result<bool, Error> {
        let is_option = self.tokens.eat("option");
        if is_option {
            options.push(self.setting()?);
            self.tokens.require(";")?;
        }
        Ok(is_option)
    }

    fn option_list(&mut self) -> Result<Vec<Setting>, Error> {
        let mut options = Vec::new();
        if self.tokens.eat("[") {
            while options.is_empty() || self.tokens.eat(",") {
                options.push(self.setting()?);
            }
            self.tokens.require("]")?;
        }
        // Confluent prints these two last.
        options.sort_by_key(|option| (option.name == "json_name", option.name == "default"));
        Ok(options)
    }

    fn setting(&mut self) -> Result<Setting, Error> {
        let mut path = Vec::new();
        while path.is_empty() || !self.tokens.eat("=") {
            let count = path.len();
            if self.tokens.eat("(") {
                path.push(format!("({})", self.tokens.type_name()?));
                self.tokens.require(")")?;
            }
            for part in self.tokens.dotted().split('.').filter(|part| !part.is_empty()) {
                if !is_identifier(part) {
                    return Err(self.tokens.error("the option's name is not valid"));
                }
                self.budget.spend(1)?;
                path.push(part.to_owned());
            }
            if path.len() == count || !matches!(self.tokens.peek(0), "=" | "(") {
                return Err(self.tokens.expected("an option's name and `=`"));
            }
        }
        let name = path.remove(0);
        Ok(Setting { name, value: self.value(path.len())?, path })
    }

    /// In Protobuf's text format.
    fn value(&mut self, depth: usize) -> Result<Value, Error> {
        let depth = deeper(depth, NESTING_MAX)?;
        if self.tokens.is_string() {
            self.tokens.bytes().map(Value::Text)
        } else if self.tokens.eat("{") {
            self.members("}", depth)
        } else if self.tokens.eat("<") {
            self.members(">", depth)
        } else if self.tokens.eat("[") {
            let mut items = Vec::new();
            while !self.tokens.eat("]") {
                items.push(self.value(depth)?);
                self.tokens.eat(",");
            }
            Ok(Value::List(items))
        } else {
            self.tokens.word().map(Value::Word)
        }
    }

    fn members(&mut self, end: &str, depth: usize) -> Result<Value, Error> {
        let mut members = Vec::new();
        while self.tokens.has_statement(end)? {
            let key = if self.tokens.eat("[") {
                let mut name = self.tokens.type_name()?;
                // The type of an `Any`.
                if self.tokens.eat("/") {
                    name = format!("{name}/{}", self.tokens.type_name()?);
                }
                self.tokens.require("]")?;
                format!("[{name}]")
            } else {
                self.tokens.type_name()?
            };
            self.tokens.eat(":");
            members.push((key, self.value(depth)?));
            self.tokens.eat(",");
        }
        Ok(Value::Message(members))
    }
}
