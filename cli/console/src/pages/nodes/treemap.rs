//! Divides a rectangle into tiles of given areas that are close to squares.

#[derive(Debug, Clone, Copy)]
pub(super) struct Rect {
    pub(super) x: f64,
    pub(super) y: f64,
    pub(super) width: f64,
    pub(super) height: f64,
}

/// One tile for each weight, in their order. Weights must be positive, and should descend.
pub(super) fn divide(mut free: Rect, weights: &[f64]) -> Vec<Rect> {
    let unit = free.width * free.height / weights.iter().sum::<f64>();
    let areas: Vec<f64> = weights.iter().map(|weight| weight * unit).collect();
    let (mut tiles, mut rest) = (Vec::new(), &areas[..]);
    while !rest.is_empty() {
        // A strip along the shorter side takes tiles for as long as that improves their shape.
        let side = free.width.min(free.height);
        let mut count = 1;
        while count < rest.len() && worst(&rest[..=count], side) <= worst(&rest[..count], side) {
            count += 1;
        }
        let (strip, later) = rest.split_at(count);
        let (depth, is_column) = (strip.iter().sum::<f64>() / side, free.width >= free.height);
        let mut along = 0.0;
        for length in strip.iter().map(|area| area / depth) {
            tiles.push(match is_column {
                true => Rect { y: free.y + along, width: depth, height: length, ..free },
                false => Rect { x: free.x + along, width: length, height: depth, ..free },
            });
            along += length;
        }
        free = match is_column {
            true => Rect { x: free.x + depth, width: free.width - depth, ..free },
            false => Rect { y: free.y + depth, height: free.height - depth, ..free },
        };
        rest = later;
    }
    tiles
}

/// The highest aspect ratio among the tiles of a strip.
fn worst(areas: &[f64], side: f64) -> f64 {
    let square = (areas.iter().sum::<f64>() / side).powi(2);
    areas.iter().map(|area| (area / square).max(square / area)).fold(1.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tiles_have_their_share_and_do_not_overlap() {
        let weights = [40.0, 25.0, 10.0, 10.0, 9.0, 5.0, 1.0];
        let tiles = divide(Rect { x: 0.0, y: 0.0, width: 20.0, height: 10.0 }, &weights);
        assert_eq!(tiles.len(), weights.len());
        for (nth, (a, weight)) in tiles.iter().zip(weights).enumerate() {
            assert!((a.width * a.height - 2.0 * weight).abs() < 1e-6, "{a:?}");
            assert!(a.x + a.width < 20.001 && a.y + a.height < 10.001, "{a:?}");
            for b in &tiles[..nth] {
                let wide = (a.x + a.width).min(b.x + b.width) - a.x.max(b.x);
                let high = (a.y + a.height).min(b.y + b.height) - a.y.max(b.y);
                assert!(wide.min(high) < 1e-6, "{a:?} {b:?}");
            }
        }
    }
}
