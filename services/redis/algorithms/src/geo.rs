//! Places on a spherical Earth, as scores of a sorted set.
//!
//! A score is a geohash: it interleaves 26 bits of longitude with 26 bits of latitude. So each cell of a
//! coarser grid is a range of scores, and a search reads the cell of its centre and up to eight around it.

mod polygon;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use libm::{asin, cos, sin, sqrt};
pub use polygon::Polygon;

const EARTH_RADIUS_M: f64 = 6_372_797.560_856;
const HALF_EQUATOR_M: f64 = 20_037_726.37;
const AXIS_BITS: u32 = 26;

const LONGITUDE: Axis = Axis { limit: 180.0 };
/// The Web Mercator projection ends at this latitude.
const LATITUDE: Axis = Axis { limit: 85.051_128_78 };
const STANDARD_LATITUDE: Axis = Axis { limit: 90.0 };

/// The nine grid cells that a search visits, as (east, north) offsets from the cell of its centre. Unsorted
/// results come in this order.
const CELLS: [(i32, i32); 9] = [(0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1)];

/// A coordinate axis from `-limit` to `limit` degrees. A grid divides it into `2^bits` cells.
struct Axis {
    limit: f64,
}

impl Axis {
    fn cell(&self, degrees: f64, bits: u32) -> u32 {
        ((degrees + self.limit) / (2.0 * self.limit) * f64::from(1 << bits)) as u32
    }

    fn bounds(&self, cell: u32, bits: u32) -> Range<f64> {
        let edge = |cell: u32| f64::from(cell) / f64::from(1 << bits) * (2.0 * self.limit) - self.limit;
        edge(cell)..edge(cell.wrapping_add(1))
    }

    fn middle(&self, cell: u32) -> f64 {
        let bounds = self.bounds(cell, AXIS_BITS);
        bounds.start.midpoint(bounds.end).clamp(-self.limit, self.limit)
    }
}

/// The degrees that a search covers along one axis.
struct Span {
    axis: Axis,
    centre: f64,
    reach: f64,
}

impl Span {
    fn cell(&self, step: i32, bits: u32) -> u32 {
        let cell = self.axis.cell(self.centre, bits);
        if step == 0 { cell } else { cell.wrapping_add_signed(step) % (1 << bits) }
    }

    fn exceeds_three_cells(&self, bits: u32) -> bool {
        self.axis.bounds(self.cell(-1, bits), bits).start > self.centre - self.reach
            || self.axis.bounds(self.cell(1, bits), bits).end < self.centre + self.reach
    }

    fn touched_cell(&self, step: i32, bits: u32) -> Option<u32> {
        let own = self.axis.bounds(self.cell(0, bits), bits);
        let is_beyond = step < 0 && own.start < self.centre - self.reach
            || step > 0 && own.end > self.centre + self.reach;
        (bits == 1 || !is_beyond).then(|| self.cell(step, bits))
    }
}

fn interleave(column: u32, row: u32) -> u64 {
    let spread = |cell: u32| (0..32).fold(0, |hash, bit| hash | (u64::from(cell & (1 << bit)) << bit));
    (spread(column) << 1) | spread(row)
}

fn even_bits(hash: u64) -> u32 {
    (0..32).fold(0, |cell, bit| cell | ((hash >> bit) as u32 & (1 << bit)))
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Point {
    pub longitude: f64,
    pub latitude: f64,
}

impl Point {
    pub fn is_valid(self) -> bool {
        self.longitude.abs() <= LONGITUDE.limit && self.latitude.abs() <= LATITUDE.limit
    }

    /// Returns a valid point for any score, even one that is not a geohash.
    pub fn from_score(score: f64) -> Self {
        let hash = if score < 0.0 { score as i64 as u64 } else { (score as u128).try_into().unwrap_or(0) };
        Point {
            longitude: LONGITUDE.middle(even_bits(hash >> 1)),
            latitude: LATITUDE.middle(even_bits(hash)),
        }
    }

    pub fn score(self) -> f64 {
        self.hash(LATITUDE) as f64
    }

    fn hash(self, latitude: Axis) -> u64 {
        interleave(LONGITUDE.cell(self.longitude, AXIS_BITS), latitude.cell(self.latitude, AXIS_BITS))
    }

    /// Returns the standard geohash. There are too few bits for its last digit, which is always 0.
    pub fn geohash(self) -> [u8; 11] {
        let hash = self.hash(STANDARD_LATITUDE) >> 2 << 5;
        core::array::from_fn(|at| b"0123456789bcdefghjkmnpqrstuvwxyz"[(hash >> (50 - 5 * at)) as usize % 32])
    }

    /// Returns the distance by the haversine formula.
    pub fn metres_to(self, other: Point) -> f64 {
        let from = self.latitude.to_radians();
        let to = other.latitude.to_radians();
        let east = sin((other.longitude.to_radians() - self.longitude.to_radians()) / 2.0);
        if east == 0.0 {
            return EARTH_RADIUS_M * (to - from).abs();
        }
        let north = sin((to - from) / 2.0);
        2.0 * EARTH_RADIUS_M * asin(sqrt(north * north + cos(from) * cos(to) * east * east).min(1.0))
    }
}

/// The area of a search around its centre, in metres.
#[derive(Clone, Copy, Debug)]
pub enum Area {
    Circle { radius: f64 },
    Box { width: f64, height: f64 },
}

impl Area {
    /// Returns the distance of a point from the centre, if the point is in the area.
    pub fn metres_within(self, centre: Point, point: Point) -> Option<f64> {
        match self {
            Area::Circle { radius } => Some(centre.metres_to(point)).filter(|metres| *metres <= radius),
            Area::Box { width, height } => {
                let corner = Point { latitude: point.latitude, ..centre };
                (corner.metres_to(centre) <= height / 2.0 && point.metres_to(corner) <= width / 2.0)
                    .then(|| centre.metres_to(point))
            }
        }
    }

    /// Returns the disjoint ranges of scores (geohashes) that must be read to search this area around
    /// `centre`.
    pub fn score_ranges(self, centre: Point) -> Vec<Range<f64>> {
        let (east_m, north_m, radius) = match self {
            Area::Circle { radius } => (radius, radius, radius),
            Area::Box { width, height } => (width / 2.0, height / 2.0, libm::hypot(width, height) / 2.0),
        };
        let reach = (north_m / EARTH_RADIUS_M).to_degrees();
        let rows = Span { axis: LATITUDE, centre: centre.latitude, reach };
        let narrowing = cos((centre.latitude.abs() + reach).to_radians());
        let reach = (east_m / EARTH_RADIUS_M / narrowing).to_degrees();
        let columns = Span { axis: LONGITUDE, centre: centre.longitude, reach };
        let mut bits = grid_bits(radius, centre.latitude);
        if bits > 1 && (rows.exceeds_three_cells(bits) || columns.exceeds_three_cells(bits)) {
            bits -= 1;
        }
        let score = |hash: u64| (hash << (2 * (AXIS_BITS - bits))) as f64;
        let mut ranges = Vec::new();
        for (east, north) in CELLS {
            if let Some((column, row)) = columns.touched_cell(east, bits).zip(rows.touched_cell(north, bits))
            {
                let hash = interleave(column, row);
                let range = score(hash)..score(hash + 1);
                if !ranges.contains(&range) {
                    ranges.push(range);
                }
            }
        }
        ranges
    }
}

/// Returns the bits per axis of a grid whose cells are wider than `radius` metres at `latitude`. Cells get
/// narrower towards the poles.
fn grid_bits(radius: f64, latitude: f64) -> u32 {
    let doublings = (0..30).take_while(|bits| radius * f64::from(1 << bits) < HALF_EQUATOR_M).count() as u32;
    let margin = 1 + u32::from(latitude.abs() > 66.0) + u32::from(latitude.abs() > 80.0);
    doublings.saturating_sub(margin).clamp(1, AXIS_BITS)
}

/// Rounds a distance to the four decimal places that replies have.
pub fn format_distance(distance: f64) -> String {
    let scaled = libm::rint(distance * 10_000.0) as u64;
    format!("{}.{:04}", scaled / 10_000, scaled % 10_000)
}
