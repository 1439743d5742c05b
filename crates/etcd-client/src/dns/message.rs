//! Encodes queries for service records, and decodes the responses (RFC 1035 and RFC 2782). Only the parts of a response
//! that are needed here are read, so that nothing else in it can cause harm.

/// The largest answer over UDP that passes every network in one piece (<https://www.dnsflagday.net/2020/>).
const UDP_ANSWER: u16 = 1232;
const SRV: u16 = 33;
const OPT: u16 = 41;
const INTERNET: u16 = 1;
const LONGEST_NAME: usize = 255;

// Flags in the header of a message.
const IS_ANSWER: u16 = 0x8000;
const IS_AUTHORITATIVE: u16 = 0x0400;
const IS_TRUNCATED: u16 = 0x0200;
const ASK_OTHERS: u16 = 0x0100;
const ASKS_OTHERS: u16 = 0x0080;
const CODE: u16 = 0x000f;

/// A service record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Records with a low priority come first.
    pub priority: u16,
    /// The share of clients that should try this record first, among those with the same priority.
    pub weight: u16,
    /// The port of the service.
    pub port: u16,
    /// The host's name in lower case, without the dot at its end. Empty if the domain does not offer the service.
    pub host: String,
}

/// The header of a message.
#[derive(Clone, Copy, Debug)]
pub struct Header {
    /// The number of the question.
    pub id: u16,
    /// The number of records in the answer.
    pub answers: u16,
    questions: u16,
    flags: u16,
}

/// What follows the header of an answer.
#[derive(Debug, PartialEq, Eq)]
pub struct Body {
    /// The name in the question, in lower case and without the dot at its end.
    pub name: String,
    /// The service records of this name, or of the one that it is an alias of.
    pub records: Vec<Record>,
}

/// Writes a question for the service records of a name, which must be valid. The server shall ask others if it has to.
pub fn question(id: u16, name: &str) -> Vec<u8> {
    let mut message = Vec::with_capacity(64 + name.len());
    put(&mut message, &[id, ASK_OTHERS, 1, 0, 0, 1]); // one question, and one additional record
    for label in name.split('.').filter(|label| !label.is_empty()) {
        message.push(label.len() as u8);
        message.extend_from_slice(label.as_bytes());
    }
    message.push(0);
    put(&mut message, &[SRV, INTERNET]);
    message.push(0); // the additional record has no name; it says how long an answer may be (RFC 6891)
    put(&mut message, &[OPT, UDP_ANSWER, 0, 0, 0]);
    message
}

fn put(message: &mut Vec<u8>, numbers: &[u16]) {
    message.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
}

impl Header {
    /// Reads the header. Returns none if the message is too short for one.
    pub fn read(message: &[u8]) -> Option<Header> {
        let mut reader = Reader { message, at: 0 };
        let (id, flags, questions, answers) = (reader.number()?, reader.number()?, reader.number()?, reader.number()?);
        Some(Header { id, answers, questions, flags })
    }

    /// The message is an answer, not a question.
    pub fn is_answer(&self) -> bool {
        self.flags & IS_ANSWER != 0
    }

    /// The answer was too long, and was cut off.
    pub fn is_truncated(&self) -> bool {
        self.flags & IS_TRUNCATED != 0
    }

    /// The server is responsible for the domain, or asks those that are.
    pub fn is_informed(&self) -> bool {
        self.flags & (IS_AUTHORITATIVE | ASKS_OTHERS) != 0
    }

    /// Zero for success; the others are in RFC 1035, section 4.1.1.
    pub fn code(&self) -> u16 {
        self.flags & CODE
    }

    /// Reads the rest of the message. Returns none if it is malformed, or does not repeat one question for service
    /// records.
    pub fn body(&self, message: &[u8]) -> Option<Body> {
        let mut reader = Reader { message, at: 12 };
        let name = reader.name()?;
        if (self.questions, reader.number()?, reader.number()?) != (1, SRV, INTERNET) {
            return None;
        }
        let mut records = Vec::new();
        for _ in 0..self.answers {
            reader.name()?;
            let (kind, class) = (reader.number()?, reader.number()?);
            reader.skip(4)?; // how long the record may be kept
            let length = usize::from(reader.number()?);
            let mut data = Reader { message, at: reader.at };
            reader.skip(length)?;
            if (kind, class) == (SRV, INTERNET) {
                let (priority, weight, port) = (data.number()?, data.number()?, data.number()?);
                records.push(Record { priority, weight, port, host: data.name()? });
            }
        }
        Some(Body { name, records })
    }
}

/// Reads a message from one place on.
struct Reader<'m> {
    message: &'m [u8],
    at: usize,
}

impl<'m> Reader<'m> {
    fn skip(&mut self, length: usize) -> Option<&'m [u8]> {
        let bytes = self.message.get(self.at..)?.get(..length)?;
        self.at += length;
        Some(bytes)
    }

    fn number(&mut self) -> Option<u16> {
        let bytes = self.skip(2)?;
        Some(u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    /// Reads a name, whose end may be at an earlier place in the message.
    fn name(&mut self) -> Option<String> {
        let mut name = String::new();
        let mut part = Reader { message: self.message, at: self.at };
        let mut after = None;
        loop {
            let start = part.at;
            let length = part.skip(1)?[0];
            match length {
                0 => break,
                1..=63 => {
                    let label = part.skip(usize::from(length))?;
                    if !name.is_empty() {
                        name.push('.');
                    }
                    // A dot within a label would make another name of it.
                    let text =
                        |byte: &u8| if *byte == b'.' { '\u{fffd}' } else { char::from(byte.to_ascii_lowercase()) };
                    name.extend(label.iter().map(text));
                    if name.len() > LONGEST_NAME {
                        return None;
                    }
                }
                0xc0.. => {
                    let low = part.skip(1)?[0];
                    after = after.or(Some(part.at));
                    let earlier = usize::from(u16::from_be_bytes([length & 0x3f, low]));
                    if earlier >= start {
                        return None; // it would lead in a circle
                    }
                    part.at = earlier;
                }
                _ => return None,
            }
        }
        self.at = after.unwrap_or(part.at);
        Some(name)
    }
}
