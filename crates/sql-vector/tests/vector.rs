//! Distances, half floats and codes.

use quorate_sql_vector::{Estimator, Metric, encode, half};

const ANGULAR: [Metric; 3] = [Metric::Euclidean, Metric::NegativeInnerProduct, Metric::Cosine];

/// A linear congruential generator.
struct Numbers(u64);

impl Numbers {
    fn uniform(&mut self) -> f32 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 40) as f32 / (1 << 23) as f32 - 1.0
    }

    fn around(&mut self, center: &[f32], spread: f32) -> Vec<f32> {
        center.iter().map(|component| component + spread * self.uniform()).collect()
    }
}

fn code(metric: Metric, vector: &[f32]) -> Vec<u8> {
    let mut code = Vec::new();
    encode(metric, vector, &mut code);
    code
}

#[test]
fn each_half_float_survives_and_ties_round_to_even() {
    for bits in 0..0x7C00_u16 {
        let (number, next) = (half::from_bits(bits), half::from_bits(bits + 1).min(65_536.0));
        assert_eq!(half::to_bits(number), bits);
        assert_eq!(half::to_bits(-number), bits | 0x8000);
        let middle = f32::midpoint(number, next);
        assert_eq!(half::to_bits(middle.next_down()), bits);
        assert_eq!(half::to_bits(middle), bits + bits % 2);
        assert_eq!(half::to_bits(middle.next_up()), bits + 1);
    }
    assert_eq!([0x0001, 0x3C00, 0xC100].map(half::from_bits), [5.960_464_5e-8, 1.0, -2.5]);
    assert!(half::round(f32::NAN).is_nan());
}

/// Indexes store codes and distances. If this fails, existing indexes have become unusable.
#[test]
fn codes_and_distances_keep_their_bytes() {
    let short = [1.0, -2.5, 0.0];
    assert_eq!(
        hex::encode(code(Metric::Cosine, &short)),
        "45532c40dbdd9e3dfb8f4c8b3b1aad248175cf8002208c378de0bedd39627b726c943b42062debd8"
    );
    assert_eq!(hex::encode(code(Metric::Taxicab, &short)), "000020c0e1e0603c0080003bff00b6");
    assert_eq!(
        hex::encode(code(Metric::Hamming, &[1.0, 0.0, 1.0, 1.0, 0.0, 0.0, 0.0, 0.0, 1.0])),
        "0d01"
    );

    let mut numbers = Numbers(1);
    let [long, other] = [(); 2].map(|()| numbers.around(&[0.0; 300], 1.0));
    assert_eq!(
        hex::encode(code(Metric::Euclidean, &long)),
        "5d1c1f41cd3b913de47ecb7bb79fe07d4389e0df74adb4e8\
         5cfa3db95c81b5bcf09436863826755327dee9b0b890c512"
    );
    let distances = ANGULAR.map(|metric| metric.distance(&long, &other));
    assert_eq!(distances, [14.178318094170837, -0.6043064594268799, 0.9940222224070948]);
}

/// Each shape has a center, and the spread around it.
fn shapes(numbers: &mut Numbers) -> Vec<(Vec<f32>, f32)> {
    let mut lopsided = vec![0.0; 960];
    lopsided[7] = 20.0;
    vec![
        (vec![0.0; 3], 100.0),
        (vec![0.0; 384], 1.0),
        (numbers.around(&[0.0; 384], 1.0), 0.3),
        (vec![50.0; 100], 1.0),
        (lopsided, 1.0),
    ]
}

#[test]
fn a_margin_of_two_leaves_few_floors_too_high_and_no_margin_about_half() {
    let mut numbers = Numbers(2);
    for (center, spread) in shapes(&mut numbers) {
        for metric in ANGULAR {
            let too_high = [0.0, 2.0].map(|margin| {
                let is_too_high = |_: &usize| {
                    let [stored, query] = [(); 2].map(|()| numbers.around(&center, spread));
                    let floor =
                        Estimator::new(metric, &query, margin).floor(&code(metric, &stored));
                    floor > metric.distance(&stored, &query)
                };
                (0..400).filter(is_too_high).count()
            });
            let name = format!("{metric:?}, {} dimensions: {too_high:?}", center.len());
            assert!((140..260).contains(&too_high[0]), "{name}");
            assert!(too_high[1] <= 24, "{name}");
        }
    }
}

#[test]
fn a_taxicab_floor_is_certain_and_close() {
    let (metric, mut numbers) = (Metric::Taxicab, Numbers(3));
    for (center, spread) in shapes(&mut numbers) {
        for _ in 0..100 {
            let [stored, query] = [(); 2].map(|()| numbers.around(&center, spread));
            let floor = Estimator::new(metric, &query, 0.0).floor(&code(metric, &stored));
            let distance = metric.distance(&stored, &query);
            assert!((0.9 * distance..=distance).contains(&floor), "{floor} for {distance}");
        }
    }
}

#[test]
fn extreme_vectors_have_no_floor_above_their_distance() {
    let vectors =
        [[0.0; 2], [1.0; 2], [f32::MAX; 2], [f32::MAX, f32::MIN], [3e38, 0.0], [1e-45, 0.0]];
    for metric in ANGULAR.into_iter().chain([Metric::Taxicab]) {
        for query in [[3.0, -4.0], [3e38, 0.0], [-1e-30, 0.0]] {
            let estimator = Estimator::new(metric, &query, 5.0);
            for stored in vectors {
                let distance = metric.distance(&stored, &query);
                let floor = estimator.floor(&code(metric, &stored));
                assert!(floor <= distance || distance.is_nan(), "{metric:?} {stored:?} {query:?}");
            }
            assert_eq!(estimator.floor(&[1, 2, 3]), f64::NEG_INFINITY);
        }
    }
    let zero = code(Metric::Cosine, &[0.0; 2]);
    assert!(Estimator::new(Metric::Cosine, &[1.0; 2], 2.0).floor(&zero).is_nan());
}
