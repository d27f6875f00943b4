//! Arrays with dimensions and bounds.

use crate::{Result, SqlError, SqlState, Value, check_size};

/// As in PostgreSQL.
pub const ARRAY_DIMENSIONS_MAX: usize = 6;
/// So many elements fill the largest value.
pub const ARRAY_ELEMENTS_MAX: usize = crate::VALUE_BYTES_MAX / 32;
/// PostgreSQL's limit. A handler for OTHERS catches only a refusal beyond it.
const POSTGRES_ELEMENTS_MAX: usize = 134_217_727;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dimension {
    /// The first subscript.
    pub lower: i32,
    /// The number of subscripts.
    pub length: i32,
}

impl Dimension {
    fn spanning(lower: i32, upper: i32) -> Result<Self> {
        let length = i32::try_from(i64::from(upper) - i64::from(lower) + 1);
        Ok(Self { lower, length: length.map_err(|_| overflows())? })
    }

    /// The last subscript.
    pub fn upper(self) -> i32 {
        self.lower.saturating_add(self.length - 1)
    }
}

/// `[lower:upper]`, where `None` is an omitted bound.
#[derive(Clone, Copy, Debug, Default)]
pub struct SliceBounds {
    /// The first subscript.
    pub lower: Option<i32>,
    /// The last subscript.
    pub upper: Option<i32>,
}

/// Elements in row-major order. An array has no dimensions exactly if it has no elements.
#[derive(Clone, Debug, Default)]
pub struct Array {
    dimensions: Vec<Dimension>,
    elements: Vec<Value>,
}

fn subscript_error(message: &str) -> SqlError {
    SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
}

pub(crate) fn too_large() -> SqlError {
    let message = format!("array size exceeds the maximum allowed ({ARRAY_ELEMENTS_MAX})");
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

/// For a size that PostgreSQL refuses too.
pub(crate) fn overflows() -> SqlError {
    SqlError::shared_limit(too_large().message.clone())
}

pub(crate) fn too_many_dimensions() -> SqlError {
    let message = "number of array dimensions exceeds the maximum allowed (6)";
    SqlError::shared_limit(message)
}

impl Array {
    /// An array of one dimension that starts at 1. The caller limits its size.
    pub fn from_elements(elements: Vec<Value>) -> Self {
        let dimension = Dimension { lower: 1, length: elements.len() as i32 };
        Self { dimensions: if elements.is_empty() { vec![] } else { vec![dimension] }, elements }
    }

    /// An array of any shape.
    ///
    /// # Errors
    /// 54000 if it is too large, and 2202E if the elements do not fill the dimensions.
    pub fn new(dimensions: Vec<Dimension>, elements: Vec<Value>) -> Result<Self> {
        if Self::count(&dimensions)? != elements.len() {
            return Err(subscript_error("array dimensions do not match the elements"));
        }
        check_size(elements.iter().map(Value::memory_size).sum())?;
        Ok(if elements.is_empty() { Self::default() } else { Self { dimensions, elements } })
    }

    /// The number of elements that fill these dimensions.
    ///
    /// # Errors
    /// 54000 if no array can have them.
    pub fn count(dimensions: &[Dimension]) -> Result<usize> {
        if dimensions.len() > ARRAY_DIMENSIONS_MAX {
            return Err(too_many_dimensions());
        }
        dimensions.iter().try_fold(usize::from(!dimensions.is_empty()), |count, dimension| {
            let length = usize::try_from(dimension.length).map_err(|_| overflows())?;
            if dimension.lower.checked_add(dimension.length).is_none() {
                let message = format!("array lower bound is too large: {}", dimension.lower);
                return Err(SqlError::shared_limit(message));
            }
            match count.saturating_mul(length) {
                count @ ..=ARRAY_ELEMENTS_MAX => Ok(count),
                ..=POSTGRES_ELEMENTS_MAX => Err(too_large()),
                _ => Err(overflows()),
            }
        })
    }

    /// `ARRAY[a, b]`, where each part is an array or NULL.
    ///
    /// # Errors
    /// 2202E if their dimensions differ.
    pub fn from_subarrays(parts: &[Value]) -> Result<Self> {
        let empty = Self::default();
        let arrays = || parts.iter().map(|part| part.as_array().unwrap_or(&empty));
        let inner = arrays().next().unwrap_or(&empty).dimensions();
        if arrays().any(|array| array.dimensions != inner) {
            return Err(subscript_error(
                "the sub-arrays of a multidimensional array differ in shape",
            ));
        }
        if inner.is_empty() {
            return Ok(Self::default());
        }
        let dimensions = [&[Dimension { lower: 1, length: parts.len() as i32 }], inner].concat();
        Self::count(&dimensions)?;
        Self::new(dimensions, arrays().flat_map(Self::elements).cloned().collect())
    }

    /// An `int2vector` or `oidvector`, which starts at 0.
    pub fn vector(elements: Vec<Value>) -> Self {
        let mut array = Self::from_elements(elements);
        array.dimensions.iter_mut().for_each(|dimension| dimension.lower = 0);
        array
    }

    /// All elements, with the last subscript changing fastest.
    pub fn elements(&self) -> &[Value] {
        &self.elements
    }

    /// The dimensions, outermost first.
    pub fn dimensions(&self) -> &[Dimension] {
        &self.dimensions
    }

    /// An array of the same shape, with each element converted.
    pub fn map(&self, convert: &dyn Fn(&Value) -> Result<Value>) -> Result<Self> {
        let mut size = 0;
        let elements = self.elements.iter().map(|element| {
            let converted = convert(element)?;
            size += converted.memory_size();
            check_size(size).map(|()| converted)
        });
        Ok(Self { dimensions: self.dimensions.clone(), elements: elements.collect::<Result<_>>()? })
    }

    /// An array of the same shape, without a limit on its size.
    pub(crate) fn with_elements(&self, elements: Vec<Value>) -> Self {
        assert_eq!(elements.len(), self.elements.len(), "the shape stays");
        Self { dimensions: self.dimensions.clone(), elements }
    }

    /// `a[i][j]`, which is NULL outside the bounds.
    pub fn get(&self, subscripts: &[i32]) -> Value {
        self.offset(subscripts).and_then(|at| self.elements.get(at)).cloned().into()
    }

    /// `a[i:j]`, where `None` is an omitted bound. The result starts at 1.
    #[must_use]
    pub fn slice(&self, bounds: &[(Option<i32>, Option<i32>)]) -> Self {
        if bounds.len() > self.dimensions.len() || self.elements.is_empty() {
            return Self::default();
        }
        let (mut dimensions, mut offsets) = (Vec::new(), vec![0]);
        for (place, whole) in self.dimensions.iter().enumerate() {
            let (first, last) = bounds.get(place).copied().unwrap_or_default();
            let first = first.unwrap_or(i32::MIN).max(whole.lower);
            let last = last.unwrap_or(i32::MAX).min(whole.upper());
            if first > last {
                return Self::default();
            }
            dimensions.push(Dimension { lower: 1, length: last - first + 1 });
            let row = |outer| (first..=last).map(move |i| outer * whole.length + (i - whole.lower));
            offsets = offsets.into_iter().flat_map(row).collect();
        }
        let elements = offsets.into_iter().map(|at| self.elements[at as usize].clone()).collect();
        Self { dimensions, elements }
    }

    /// `SET a[i] = value`. An array of one dimension grows, with NULL in any gap.
    ///
    /// # Errors
    /// 2202E for subscripts that do not fit the array.
    pub fn with_element(&self, subscripts: &[i32], value: Value) -> Result<Self> {
        let mut array = self.clone();
        array.set_element(subscripts, value)?;
        Self::new(array.dimensions, array.elements)
    }

    /// Like [`with_element`](Self::with_element), in place. Returns the former element. An error changes
    /// nothing. The caller limits the array's bytes.
    pub fn set_element(&mut self, subscripts: &[i32], value: Value) -> Result<Value> {
        if self.elements.is_empty() {
            let dimensions = subscripts.iter().map(|&lower| Dimension { lower, length: 1 });
            *self = Self::new(dimensions.collect(), vec![value])?;
            return Ok(Value::Null);
        }
        if subscripts.len() != self.dimensions.len() {
            return Err(subscript_error("wrong number of array subscripts"));
        }
        self.grow_to_hold(subscripts[0], subscripts[0])?;
        let at = self
            .offset(subscripts)
            .ok_or_else(|| subscript_error("array subscript out of range"))?;
        Ok(std::mem::replace(&mut self.elements[at], value))
    }

    /// `SET a[i:j] = source`. It takes the source's elements in their order, whatever its shape.
    /// An array of one dimension grows, with NULL in any gap.
    ///
    /// # Errors
    /// 2202E for bounds that do not fit the array or the source, and 54000 if it grows too large.
    pub fn with_slice(&self, bounds: &[SliceBounds], source: &Self) -> Result<Self> {
        let first_elements = |count| {
            source.elements.get(..count).ok_or_else(|| subscript_error("source array too small"))
        };
        if self.elements.is_empty() {
            let dimensions = bounds.iter().map(|bounds| match (bounds.lower, bounds.upper) {
                (Some(lower), Some(upper)) => Dimension::spanning(lower, upper),
                _ => {
                    Err(subscript_error("to fill an empty array, a slice needs both of its bounds"))
                }
            });
            let dimensions = dimensions.collect::<Result<Vec<_>>>()?;
            let elements = first_elements(Self::count(&dimensions)?)?;
            return Self::new(dimensions, elements.to_vec());
        }
        if bounds.len() > self.dimensions.len() {
            return Err(subscript_error("wrong number of array subscripts"));
        }

        // Each dimension multiplies the offsets so far by the subscripts that it selects.
        let (mut array, mut offsets) = (self.clone(), vec![0]);
        for (place, old) in self.dimensions.iter().enumerate() {
            let SliceBounds { lower, upper } = bounds.get(place).copied().unwrap_or_default();
            let (lower, upper) = (lower.unwrap_or(old.lower), upper.unwrap_or(old.upper()));
            if lower > upper {
                return Err(subscript_error("upper bound cannot be less than lower bound"));
            }
            array.grow_to_hold(lower, upper)?;
            let whole = array.dimensions[place];
            if lower < whole.lower || upper > whole.upper() {
                return Err(subscript_error("array subscript out of range"));
            }
            let row =
                |outer| (lower..=upper).map(move |i| outer * whole.length + (i - whole.lower));
            offsets = offsets.into_iter().flat_map(row).collect();
        }
        for (element, offset) in first_elements(offsets.len())?.iter().zip(offsets) {
            array.elements[offset as usize] = element.clone();
        }
        Self::new(array.dimensions, array.elements)
    }

    /// Only an array of one dimension can grow.
    fn grow_to_hold(&mut self, lower: i32, upper: i32) -> Result<()> {
        let [old] = self.dimensions[..] else { return Ok(()) };
        let new = Dimension::spanning(lower.min(old.lower), upper.max(old.upper()))?;
        self.elements.resize(Self::count(&[new])?, Value::Null);
        self.elements.rotate_right((old.lower - new.lower) as usize);
        self.dimensions[0] = new;
        Ok(())
    }

    fn offset(&self, subscripts: &[i32]) -> Option<usize> {
        if subscripts.len() != self.dimensions.len() {
            return None;
        }
        self.dimensions.iter().zip(subscripts).try_fold(0, |outer, (dimension, subscript)| {
            let inner = usize::try_from(subscript.checked_sub(dimension.lower)?).ok()?;
            let length = dimension.length as usize;
            (inner < length).then_some(outer * length + inner)
        })
    }

    /// What orders arrays with equal elements: the number of dimensions, lengths, lower bounds.
    pub(crate) fn shape(&self) -> impl Iterator<Item = i32> {
        std::iter::once(self.dimensions.len() as i32)
            .chain(self.dimensions.iter().map(|dimension| dimension.length))
            .chain(self.dimensions.iter().map(|dimension| dimension.lower))
    }
}
