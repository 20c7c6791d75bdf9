//! Draws random calls of the libraries, as expressions for `show.lua`.
//!
//! Two cases are left out because Redis gets them wrong: unpacking a signed integer of more than 8 bytes, and
//! `%#g` of a number that is rounded up to a power of ten.

use quorate_protocol::Random;

/// A grammar for random Lua code. `|` separates a rule's alternatives. `@X` expands rule X once, and `~X` up
/// to seven times.
const RULES: &[(char, &str)] = &[
    (
        'E',
        "('~s'):find('~p', @i)|('~s~s'):match('@q(@q@q)@q')|('~s'):find('@s@s', @i, true)|\
        ('~s~s'):gsub('@q@p', '@r@r')|('~s'):gsub('@p@q', @R, @i)|collect(('~s'):gmatch('@p(@q)'))|\
        ('~s'):sub(@i, @i), ('~s'):byte(@i), ('~s'):byte(@i, @i)|('%@f@f@w@c'):format(@n)|\
        ('%@f@ws%q'):format('~s', '~s')|cjson.encode(@v)|cjson.decode(cjson.encode(@v))|\
        cjson.decode('~j')|cjson.decode('[@j,{\"@j\":@j@j}]')|cmsgpack.pack(@v, @n)|\
        cmsgpack.unpack(cmsgpack.pack(@v, @n))|cmsgpack.unpack_limit('@m~m~m', @d, @d)|\
        struct.pack('~l', @n, @n, @n, @n)|struct.unpack('~l', '~m~m~m~m~m', @d)|struct.size('~l')|\
        bit.@b(@n, @i), bit.@b(@n, @d@d)|after('insert', {~e}, @i, 0)|after('remove', {~e}, @i)|\
        after('sort', {~e~e~e}, function(a, b) return a % 3 < b % 3 end)|after('sort', {'~s', '~s', '~s'})|\
        table.concat({~e}, '@s', @d, @d)|unpack({~e}, @i, @i)",
    ),
    ('d', "0|1|1|2|3|5|9"),
    ('e', "@d@d,"),
    ('i', "@d|@d|-1|-3|-20|'2'"),
    ('n', "@i|@d@d.@d@d|1@d.@de-@d|-1@de1@d|2^@x|2^@x-1|-2^@x|-2^@x-1|1/3|12.97"),
    ('x', "5|7|8|15|16|31|32|53"),
    ('s', r"a|a|a|b|b|A|1| |(|)|]|-|\0|\011|\255"),
    ('k', r"a|b|.|.|%a|%A|%d|%s|%w|%p|%z|%u|%c|%x|%l|%]|[ab]|[^a]|[a-z%d]|[]-]|\255"),
    ('q', "@k|@k*|@k+|@k-|@k?"),
    ('p', "@q|@q|@q|@q|(@q)|(@q(@q))|(@q)%1|()|^|$|%b()|%f[%w]|@s|@s|[|%|%2"),
    ('r', "x|%0|%1|%2|%%|%|@s"),
    ('R', "{a = 1, b = false}|string.upper|all|7|true"),
    ('f', "|||-|+| |#|0"),
    ('w', "|@d|1@d|.@d|@d.1@d"),
    ('c', "d|i|o|u|x|X|e|E|f|g|G|s|y"),
    ('v', "@n|@n|'~s'|true|false|nil|{}|{@v, @v, @v}|{a = @v, key = @v}|{[@d] = @v, [1@d] = 1}"),
    ('j', r#"[|]|{|}|,|:|"|"a"| ||1|-|0|.5|e|e+2|true|null|nan|inf|\\|\\n|\\u00e9|\\ud83d|\\ude00|\255"#),
    ('m', r"\0|\0|\1|\1|\2|a|\129|\146|\144|\161|\19@d|\20@d|\21@d|\22@d|\204|\208|\217|\255"),
    ('l', "b|B|h|H|l|L|T|i|I|i3|I5|I9|f|d|x|s|c|c0|c2|<|>|>|!|!@d| |="),
    ('b', "tobit|bnot|bswap|band|bor|bxor|lshift|rshift|arshift|rol|ror|tohex"),
];

pub fn expression(random: &mut Random) -> String {
    let mut out = String::new();
    expand('E', random, &mut out);
    out
}

fn expand(name: char, random: &mut Random, out: &mut String) {
    let alternatives: Vec<_> = RULES.iter().find(|rule| rule.0 == name).unwrap().1.split('|').collect();
    let mut letters = alternatives[random.below(alternatives.len() as u64) as usize].chars();
    while let Some(letter) = letters.next() {
        if let '@' | '~' = letter {
            let name = letters.next().unwrap();
            let count = if letter == '@' { 1 } else { random.below(8) };
            (0..count).for_each(|_| expand(name, random, out));
        } else {
            out.push(letter);
        }
    }
}
