use quorate_fuzz::Random;
use quorate_sql_types::Numeric;
use quorate_sql_types::datetime::Civil;

fn number(random: &mut Random) -> Numeric {
    let units =
        (i128::from(random.number()) << 64 | i128::from(random.number())) >> random.below(128);
    Numeric::new(units, random.below(6) as i32).unwrap()
}

#[test]
fn numerics_compute_alike_within_and_beyond_128_bits() {
    let random = &mut Random::new(1);
    for _ in 0..2000 {
        let (a, b) = (number(random), number(random));
        let wide = a.round(60).unwrap();
        for operation in [
            Numeric::add,
            Numeric::subtract,
            Numeric::multiply,
            Numeric::divide_whole,
            Numeric::remainder,
        ] {
            assert_eq!(operation(&a, &b), operation(&wide, &b), "{a} {b}");
        }
        assert_eq!(
            (a.round(1), a.exponent(), a.cmp(&b)),
            (wide.round(1), wide.exponent(), wide.cmp(&b)),
            "{a} {b}"
        );
    }
}

#[test]
fn the_calendar_agrees_with_counting_days() {
    let mut days = -6 * 146_097;
    for year in -400..=400 {
        let february = 28 + i64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0));
        for (month, length) in (1..).zip([31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31]) {
            for day in 1..=length {
                let civil = Civil { year, month, day };
                assert_eq!((Civil::from_days(days), civil.days()), (civil, days));
                days += 1;
            }
        }
    }
}
