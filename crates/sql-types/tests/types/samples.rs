//! Values of every type.

use quorate_sql_types::{FormatSettings, Type, Typmod, Value, text};

/// In ascending order. `<` separates different values, and `~` equal ones.
pub(crate) const SAMPLES: &[(Type, &str)] = &[
    (Type::BOOL, "f~no<TRUE"),
    (Type::INT2, "-32768<0b11<32767"),
    (Type::INT8, "-9223372036854775808<-257<-256<-1<0<127<128<0xFF<256<1_000<9223372036854775807"),
    (Type::FLOAT4, "-inf<-1.5<-0~0<1e-45<16777216<3e38<NaN"),
    (Type::FLOAT8, "-Infinity<-1e308<-5e-324<-0~0<0.1<1e23<inf<NaN~-NaN"),
    (Type::NUMERIC, "-inf<-1e40<-10<-1.01<-1~-1.0<0~0.00<1e-50<1~1.000<1.001<0x10<1e19<inf<NaN"),
    (Type::NUMERIC, "1~1.0000000000000000000000000000000000000000<1e38<2e38"),
    (Type::TEXT, "<\u{1}<\u{2}<a<a <ab<é"),
    (Type::TEXT, "a text of sixty-four bytes, which is too long for the short form"),
    (Type::BPCHAR, "~ <a~a  <a\t<é "),
    (Type::CHAR, "<a<\\351"),
    (Type::BYTEA, "<\\x00<\\x0000<\\x00ff<\\001<\\x02<a\\\\<\\xff"),
    (Type::OID, "0<1<-1"),
    (Type::DATE, "-infinity<4714-11-24 BC~J0<Jan 8, 1999~1999.008~19990108<5874897-12-31<infinity"),
    (Type::TIME, "allballs<04:05:06.789<4:05 PM~T160500<24:00"),
    (Type::TIMETZ, "00:00+15:59<13:00+01<12:00Z<2003-04-12 09:00 America/New_York"),
    (Type::TIMESTAMP, "-infinity<epoch<1999-01-08T04:05:06.5<294276-12-31 23:59:59<infinity"),
    (Type::TIMESTAMPTZ, "0001-01-01 BC<2024-07-01 12:00 Europe/Berlin~7/1/24 13:00 MSK<infinity"),
    (Type::INTERVAL, "-infinity<@ 1.5 days ago<0<1 mon~30 days~PT720H<1-2 3 4:05:06.7<infinity"),
    (Type::UUID, "{00000000000000000000000000000001}<a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
    (Type::INT4_ARRAY, "{}<{1}<[0:1]={1,2}<{1,2}<{{1,2}}<{{1},{2}}<{1,NULL}<{NULL}"),
    (Type::TEXT_ARRAY, r#"{""}<{"NULL"}<{ a b ,"c\"\\"}"#),
    (Type::NUMERIC_ARRAY, "{-1.5,2}~{-1.50,2}<{0}"),
    (Type::INT2VECTOR, "<1 2"),
    (Type::LTREE, "<a<a.b<a-b"),
    (Type::VECTOR, "[-1.5,2]<[0]~[-0]<[0,-1]<[1e-07]<[3e+38]"),
    (Type::HALFVEC, "[-65504]<[0]~[-0]<[5.9604645e-08,1]<[2.5]"),
    (Type::INT4RANGE, "empty~(1,2)<(,1)<(,)<[-1,1]~(-2,2)<[-1,)<[0,1)"),
    (Type::NUMRANGE, "(,1)<(,1]<[1,1]~[1.0,1.00]<[1,2)<(1,2)<(1,NaN]"),
    (Type::TSTZRANGE, r#"[-infinity,)<["2030-01-01 10:00+02",infinity]<("2030-01-01 8:00",)"#),
    (Type::TSVECTOR, "<a<b<a:2A<a:2~a:2,2<a b<é:1,300B"),
    (Type::TSQUERY, "<a~a:*B<é<!a<a|b<a&b"),
    (Type::BIT, "0<00<00000000<000000000<000000001<01<1<10<xFF<xFF0"),
    (Type::VARBIT, "b<0<00<01<1<10<11111111<111111110"),
    (Type::HSTORE, r#"<"\"é"=>\\<a=>""<a=>NULL~a=>null,<""=>ab<a=>b<ab=>NULL<a=>"",b=>"""#),
    (Type::MACADDR, "0:0:0:0:0:0<0800.2b01.0203~08-00-2B-01-02-03<ffffff:ffffff"),
    (Type::MACADDR8, "08002b0102030405<08:00:2b:01:02:03~0800.2bff.fe01.0203"),
    (Type::MONEY, "-92233720368547758.08<($1,000.50)~-1000.5<0<0.005~.01<92233720368547758.07"),
    (Type::POINT, "(-inf,1)<-0,0~(0,0)<(0,1.5)<(NaN,-1)"),
    (Type::PG_LSN, "0/0<0/FFFFFFFF<1/0<ffffffff/1"),
    (Type::INET, "0.0.0.0/0<10.0.0.2/8<10.0/9<10.0.0.1~10.0.0.1/32<::<::1.2.3.4<ffff::1/64"),
    (Type::CIDR, "10~0x0a<10.0<192.168<::/0"),
    (Type::JSONB, r#"[]<null<""<"\ud83d\ude00\n"<-10<-9.5<-0~0.0<1e-2<9.5~0.950E+1<10<false<true"#),
    (Type::JSONB, r#"[null]<[[]]<[1,1]<{}<{"aa":1}<{"b":1}~{"b":0, "b":1.0}<{"aa":{},"b":[2]}"#),
];

pub(crate) fn read(text: &str, ty: Type) -> Value {
    text::input(text, ty, Typmod::NONE, &FormatSettings::default()).expect(text)
}

pub(crate) fn texts(samples: &str) -> Vec<&str> {
    samples.split(['<', '~']).collect()
}

pub(crate) fn values(samples: &str, ty: Type) -> Vec<Value> {
    texts(samples).into_iter().map(|text| read(text, ty)).collect()
}

pub(crate) fn written(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(&mut bytes);
    bytes
}
