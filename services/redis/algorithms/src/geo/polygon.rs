//! Polygons, whose edges are straight in longitude and latitude, and do not cross the antimeridian.

use alloc::vec::Vec;
use core::ops::{Range, RangeInclusive};

use libm::{atan2, cos, sin, sqrt};

use super::{AXIS_BITS, Axis, LATITUDE, LONGITUDE, Point, interleave};

/// The most cells that a search reads.
const MAX_CELLS: usize = 16;

/// The vertices, which must be valid points.
#[derive(Clone, Debug)]
pub struct Polygon(pub Vec<Point>);

impl Polygon {
    /// Returns the mean direction of the vertices from the centre of the Earth.
    pub fn centre(&self) -> Point {
        let [x, y, z] = self.0.iter().fold([0.0; 3], |[x, y, z]: [f64; 3], vertex| {
            let east = vertex.longitude.to_radians();
            let north = vertex.latitude.to_radians();
            [x + cos(north) * cos(east), y + cos(north) * sin(east), z + sin(north)]
        });
        Point { longitude: atan2(y, x).to_degrees(), latitude: atan2(z, sqrt(x * x + y * y)).to_degrees() }
    }

    /// Applies the even-odd rule to a ray from the point to the east.
    pub fn contains(&self, point: Point) -> bool {
        let edges = self.0.iter().zip(self.0.last().into_iter().chain(&self.0));
        let crossed = edges.filter(|(from, to)| {
            let width = to.longitude - from.longitude;
            let height = to.latitude - from.latitude;
            (from.latitude > point.latitude) != (to.latitude > point.latitude)
                && point.longitude < from.longitude + width * (point.latitude - from.latitude) / height
        });
        crossed.count() % 2 == 1
    }

    /// Returns disjoint ranges of scores that cover the polygon's bounding box.
    pub fn score_ranges(&self) -> Vec<Range<f64>> {
        let mut columns = self.cells(&LONGITUDE, |vertex| vertex.longitude);
        let mut rows = self.cells(&LATITUDE, |vertex| vertex.latitude);
        let mut shift = 0;
        while columns.clone().count().saturating_mul(rows.clone().count()) > MAX_CELLS {
            [columns, rows] = [columns, rows].map(|cells| cells.start() / 2..=cells.end() / 2);
            shift += 2;
        }
        let hashes = columns.flat_map(|column| rows.clone().map(move |row| interleave(column, row)));
        hashes.map(|hash| (hash << shift) as f64..((hash + 1) << shift) as f64).collect()
    }

    fn cells(&self, axis: &Axis, degrees: fn(&Point) -> f64) -> RangeInclusive<u32> {
        let cells = self.0.iter().map(|vertex| axis.cell(degrees(vertex), AXIS_BITS));
        cells.clone().min().unwrap_or(0)..=cells.max().unwrap_or(0)
    }
}
