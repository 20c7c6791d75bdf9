//! Places, which are members of a sorted set with geohashes as their scores.

use alloc::boxed::Box;
use alloc::format;
use alloc::vec::Vec;

use quorate_algorithms::geo::{Area, Point, Polygon, format_distance};
use quorate_resp::Reply;
use quorate_table::{SortedSet, Type};

use self::Form::{ByMember, Radius, Search};
use super::collection::{Element, NewSet};
use super::sorted_sets::AddOptions;
use crate::args::{Options, double, integer32, keyword};
use crate::command::flags::*;
use crate::command::{Args, Command, Keys, ONE_KEY, data};
use crate::database::Database;
use crate::error::{Error, Result, SYNTAX};

const STORE: u32 = WRITE | DENY_OOM;

/// The cost of decoding one member's coordinates, and of computing its distance or printing it.
const PLACE_WORK: usize = 4;

/// Each place near a polygon is tested against all its edges.
const EDGES_PER_WORK: usize = 16;
const MAX_EDGE_TESTS: usize = 1 << 30;

pub(super) static COMMANDS: &[Command] = &[
    data("geoadd", -5, STORE, ONE_KEY, geoadd),
    data("geodist", -4, READ, ONE_KEY, geodist),
    data("geohash", -2, READ, ONE_KEY, |db, args, reply| describe(db, args, reply, true)),
    data("geopos", -2, READ, ONE_KEY, |db, args, reply| describe(db, args, reply, false)),
    data("georadius", -6, STORE, Keys::Radius, |db, args, reply| search(db, args, reply, Radius, true)),
    data("georadius_ro", -6, READ, ONE_KEY, |db, args, reply| search(db, args, reply, Radius, false)),
    data("georadiusbymember", -5, STORE, Keys::Radius, |db, args, reply| {
        search(db, args, reply, ByMember, true)
    }),
    data("georadiusbymember_ro", -5, READ, ONE_KEY, |db, args, reply| {
        search(db, args, reply, ByMember, false)
    }),
    data("geosearch", -7, READ, ONE_KEY, |db, args, reply| search(db, args, reply, Search, false)),
    data("geosearchstore", -8, STORE, Keys::Range(1, 2, 1), |db, args, reply| {
        search(db, args, reply, Search, true)
    }),
];

fn point(longitude: &[u8], latitude: &[u8]) -> Result<Point> {
    let point = Point { longitude: double(longitude)?, latitude: double(latitude)? };
    point.is_valid().then_some(point).ok_or_else(|| {
        format!("ERR invalid longitude,latitude pair {:.6},{:.6}", point.longitude, point.latitude).into()
    })
}

fn polygon(words: &mut Options) -> Result<Polygon> {
    let count = integer32(words.value()?).or(Err("ERR invalid number of vertices"))?;
    if count < 3 || count as usize > words.0.len() / 2 {
        return Err("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices".into());
    }
    (0..count).map(|_| point(words.value()?, words.value()?)).collect::<Result<_>>().map(Polygon)
}

fn metres_per_unit(word: &[u8]) -> Result<f64> {
    match &*keyword(word) {
        b"m" => Ok(1.0),
        b"km" => Ok(1000.0),
        b"ft" => Ok(0.3048),
        b"mi" => Ok(1609.34),
        _ => Err("ERR unsupported unit provided. please use M, KM, FT, MI".into()),
    }
}

fn locate(set: Option<SortedSet>, member: &[u8]) -> Option<Point> {
    set?.score(member).map(Point::from_score)
}

fn reply_with_point(point: Point, reply: &mut Reply) {
    reply.array(2);
    for degrees in [point.longitude, point.latitude] {
        let text = format!("{degrees:.17}");
        let text = text.trim_end_matches('0').trim_end_matches('.');
        if reply.is_resp3 {
            reply.raw(format!(",{text}\r\n").as_bytes())
        } else {
            reply.bulk(text.as_bytes())
        }
    }
}

fn geoadd(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let mut options = AddOptions::default();
    let mut words = &args[2..];
    while let [option, rest @ ..] = words {
        match &*keyword(option) {
            b"nx" => options.only_new = true,
            b"xx" => options.only_existing = true,
            b"ch" => options.counts_changed = true,
            _ => break,
        }
        words = rest;
    }
    let (places @ [_, ..], []) = words.as_chunks() else { return Err(SYNTAX) };
    if options.only_new && options.only_existing {
        return Err(SYNTAX);
    }
    db.spend(places.len())?;
    let members =
        places.iter().map(|&[longitude, latitude, name]| Ok((name, point(longitude, latitude)?.score())));
    options.add(db, args[1], &members.collect::<Result<Vec<_>>>()?, reply)
}

fn geodist(db: &mut Database, args: Args, reply: &mut Reply) -> Result {
    let unit = match args[4..] {
        [] => 1.0,
        [unit] => metres_per_unit(unit)?,
        _ => return Err(SYNTAX),
    };
    let set = db.sorted_set(args[1])?;
    match locate(set, args[2]).zip(locate(set, args[3])) {
        Some((from, to)) => reply.bulk(format_distance(from.metres_to(to) / unit).as_bytes()),
        None => reply.null(),
    }
    Ok(())
}

fn describe(db: &Database, args: Args, reply: &mut Reply, as_hash: bool) -> Result {
    let set = db.sorted_set(args[1])?;
    db.spend(args.len() * PLACE_WORK)?;
    reply.array(args.len() - 2);
    for member in &args[2..] {
        match locate(set, member) {
            _ if reply.is_full() => break,
            Some(point) if as_hash => reply.bulk(&point.geohash()),
            Some(point) => reply_with_point(point, reply),
            None if as_hash => reply.null(),
            None => reply.null_array(),
        }
    }
    Ok(())
}

/// The syntax of a search. `GEORADIUS` and `GEORADIUSBYMEMBER` take the centre and the radius as positional
/// arguments, `GEOSEARCH` as named options.
#[derive(Clone, Copy, PartialEq)]
enum Form {
    Radius,
    ByMember,
    Search,
}

#[derive(Default)]
struct Query<'a> {
    from_member: Option<Point>,
    from_point: Option<Point>,
    by_radius: Option<Area>,
    by_box: Option<Area>,
    by_polygon: Option<Polygon>,
    metres_per_unit: f64,
    is_descending: Option<bool>,
    count: Option<usize>,
    takes_any: bool,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    target: Option<&'a [u8]>,
    stores_distance: bool,
}

/// A member with its distance from the centre, in the query's unit.
type Match<'a> = (Element<'a>, f64);

impl<'a> Query<'a> {
    /// Reads one option. `FROMMEMBER` and `FROMLONLAT` exclude each other, as do `BYRADIUS` and `BYBOX`.
    /// `BYPOLYGON` excludes all four.
    fn read(&mut self, name: &[u8], words: &mut Options<'a>, set: Option<SortedSet>, form: Form) -> Result {
        match name {
            b"withdist" => self.with_distance = true,
            b"withhash" => self.with_hash = true,
            b"withcoord" => self.with_point = true,
            b"any" => self.takes_any = true,
            b"asc" | b"desc" => self.is_descending = Some(name == b"desc"),
            b"count" => match words.integer()? {
                count @ 1.. => self.count = Some(count as usize),
                _ => return Err("ERR COUNT must be > 0".into()),
            },
            _ if form != Search => return Err(SYNTAX),
            b"bypolygon" if words.0.len() >= 2 => {
                if self.from_member.or(self.from_point).is_some() || self.by_radius.or(self.by_box).is_some()
                {
                    return Err(SYNTAX);
                }
                self.metres_per_unit = 1.0;
                self.by_polygon = Some(polygon(words)?);
            }
            _ if self.by_polygon.is_some() => return Err(SYNTAX),
            b"frommember" if self.from_point.is_none() => {
                let centre = locate(set, words.value()?).or(set.is_none().then(Point::default));
                self.from_member = Some(centre.ok_or("ERR could not decode requested zset member")?);
            }
            b"fromlonlat" if self.from_member.is_none() => {
                self.from_point = Some(point(words.value()?, words.value()?)?);
            }
            b"byradius" if self.by_box.is_none() && words.0.len() >= 2 => {
                let radius = double(words.value()?).or(Err("ERR need numeric radius"))?;
                if radius < 0.0 {
                    return Err("ERR radius cannot be negative".into());
                }
                self.metres_per_unit = metres_per_unit(words.value()?)?;
                self.by_radius = Some(Area::Circle { radius: radius * self.metres_per_unit });
            }
            b"bybox" if self.by_radius.is_none() && words.0.len() >= 3 => {
                let width = double(words.value()?).or(Err("ERR need numeric width"))?;
                let height = double(words.value()?).or(Err("ERR need numeric height"))?;
                if width < 0.0 || height < 0.0 {
                    return Err("ERR height or width cannot be negative".into());
                }
                let unit = metres_per_unit(words.value()?)?;
                self.metres_per_unit = unit;
                self.by_box = Some(Area::Box { width: width * unit, height: height * unit });
            }
            _ => return Err(SYNTAX),
        }
        Ok(())
    }

    fn extras(&self) -> usize {
        usize::from(self.with_distance) + usize::from(self.with_hash) + usize::from(self.with_point)
    }

    fn check(&self, command: &[u8], form: Form) -> Result {
        let lacks =
            |what| Error::quoting(&format!("ERR exactly one of {what} can be specified for "), command, "");
        let needs_area = form == Search && self.by_polygon.is_none();
        if self.target.is_some() && self.extras() > 0 {
            let what = if form == Search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            Err(format!("ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options").into())
        } else if needs_area && self.from_member.or(self.from_point).is_none() {
            Err(lacks("FROMMEMBER or FROMLONLAT"))
        } else if needs_area && self.by_radius.or(self.by_box).is_none() {
            Err(lacks("BYRADIUS and BYBOX"))
        } else if self.takes_any && self.count.is_none() {
            Err("ERR the ANY argument requires COUNT argument".into())
        } else {
            Ok(())
        }
    }

    fn find<'s>(&self, db: &Database, set: Option<SortedSet<'s>>) -> Result<Vec<Match<'s>>> {
        let mut found = Vec::new();
        let Some(set) = set else { return Ok(found) };
        let area = self.by_radius.or(self.by_box);
        let vertices = self.by_polygon.as_ref().map_or(0, |polygon| polygon.0.len());
        let (centre, cells) = match (&self.by_polygon, self.from_member.or(self.from_point).zip(area)) {
            (Some(polygon), _) => (polygon.centre(), polygon.score_ranges()),
            (None, Some((centre, area))) => (centre, area.score_ranges(centre)),
            (None, None) => return Ok(found),
        };
        let rank = |bound: f64| set.partition_point(&mut |score, _| score < bound);
        let members = cells.into_iter().flat_map(|cell| set.range(rank(cell.start)..rank(cell.end)));
        for (tested, member) in members.map(Element::scored).enumerate() {
            db.spend(PLACE_WORK + vertices / EDGES_PER_WORK)?;
            if tested * vertices > MAX_EDGE_TESTS {
                return Err(Error::limit("ERR the polygon has too many vertices for so many places"));
            }
            let place = Point::from_score(member.score);
            let metres = match &self.by_polygon {
                Some(polygon) => polygon.contains(place).then(|| centre.metres_to(place)),
                None => area.and_then(|area| area.metres_within(centre, place)),
            };
            found.extend(metres.map(|metres| (member, metres / self.metres_per_unit)));
            if self.takes_any && self.count == Some(found.len()) {
                break;
            }
        }
        if self.is_descending.is_some() || self.count.is_some() && !self.takes_any {
            let sign = if self.is_descending == Some(true) { -1.0 } else { 1.0 };
            found.sort_by(|a: &Match, b| f64::total_cmp(&(sign * a.1), &(sign * b.1)));
        }
        found.truncate(self.count.unwrap_or(usize::MAX));
        Ok(found)
    }

    fn reply(&self, db: &Database, found: Vec<Match>, reply: &mut Reply) -> Result {
        db.spend(found.len() * self.extras() * PLACE_WORK)?;
        reply.array(found.len());
        for (member, distance) in found {
            if reply.is_full() {
                break;
            }
            if self.extras() > 0 {
                reply.array(1 + self.extras());
            }
            db.spend_bytes(member.name.len())?;
            reply.bulk(member.name);
            if self.with_distance {
                reply.bulk(format_distance(distance).as_bytes());
            }
            if self.with_hash {
                reply.integer(member.score as i64);
            }
            if self.with_point {
                reply_with_point(Point::from_score(member.score), reply);
            }
        }
        Ok(())
    }
}

fn search(db: &mut Database, args: Args, reply: &mut Reply, form: Form, may_store: bool) -> Result {
    let mut words = Options(&args[1..]);
    let target = if form == Search && may_store { Some(words.value()?) } else { None };
    let mut query = Query { target, ..Query::default() };
    let set = db.sorted_set(words.value()?)?;
    match form {
        Search => {}
        // If the key does not exist, Redis checks neither the member nor the radius.
        ByMember if set.is_none() => words = Options(&args[5..]),
        Radius | ByMember => {
            query.read(
                if form == Radius { b"fromlonlat" } else { b"frommember" },
                &mut words,
                set,
                Search,
            )?;
            query.read(b"byradius", &mut words, set, Search)?;
        }
    }
    while let Some(option) = words.keyword() {
        match &*option {
            b"storedist" if may_store && form == Search => query.stores_distance = true,
            name @ (b"store" | b"storedist") if may_store && form != Search => {
                query.target = Some(words.value()?);
                query.stores_distance = name == b"storedist";
            }
            name => query.read(name, &mut words, set, form)?,
        }
    }
    query.check(args[0], form)?;
    let found = query.find(db, set)?;
    let Some(target) = query.target else { return query.reply(db, found, reply) };
    let stored = |(member, score)| if query.stores_distance { Element { score, ..member } } else { member };
    let result = NewSet::new(db, target, Type::SortedSet, Box::new(found.into_iter().map(stored)))?;
    result.store(db, target, if form == Search { "geosearchstore" } else { "georadiusstore" }, reply)
}
