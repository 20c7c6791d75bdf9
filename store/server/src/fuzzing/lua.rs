//! Fuzzes the Lua libraries that a cache's scripts can call. The input's first byte selects a script, and the
//! rest is the script's argument.

use quorate_resp::Frame;

use super::commands::Leader;

/// The scripts, each with a valid argument. In a script, `s` is the argument, and `a` and `b` are its parts
/// before and after the first line break.
const SCRIPTS: [(&str, &[u8]); 6] = [
    ("cjson.encode(cjson.decode(s))", br#"{"a":[1,-2.5e3,null,true],"b":"\ud83d\ude00\n"}"#),
    (
        "cmsgpack.pack(cmsgpack.unpack(s))",
        b"\x82\xa1a\x93\xcd\x01\x02\xc3\xca\0\0\0\0\x01\xdc\0\x01\xd9\x01b",
    ),
    ("struct.pack(a, struct.unpack(a, b))", b">!4Bc2i4s<dxH\n\x01abcdefghi\0jklmnopqrstuvwxyz0123"),
    ("bit.tohex(bit.rol(bit.arshift(a, b), b), b)", b"0x1234\n-4"),
    ("b:gsub(a, b)", b"(%a+)%b()[^%d-]-%f[x]()\nab(c)dx%1"),
    ("a:format(b, b, b, b)", b"%-5d %.3g %q %10.2s\n12"),
];

fn evaluate(data: &[u8]) -> Option<Frame> {
    let (selector, argument) = data.split_first()?;
    let (call, _) = SCRIPTS[usize::from(*selector) % SCRIPTS.len()];
    let script = format!(
        r"local s = ARGV[1] local a, b = s:match('^(.-)\n(.*)') return (pcall(function() {call} end))"
    );
    Leader::default().call(&[b"EVAL", script.as_bytes(), b"0", argument])?.pop()
}

pub fn run(data: &[u8]) {
    if let Some(Frame::Error(text)) = evaluate(data) {
        assert!(!text.ends_with(b"a bug in the interpreter"), "a library has panicked");
    }
}

pub fn seeds() -> Vec<Vec<u8>> {
    let seed = |(selector, (call, argument)): (u8, (&str, &[u8]))| {
        let seed = [&[selector], argument].concat();
        assert_eq!(evaluate(&seed), Some(Frame::Integer(1)), "{call}");
        seed
    };
    (0..).zip(SCRIPTS).map(seed).collect()
}
