using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Types.Ranges;

/// <summary>The lower or upper bound of a range. A NULL <paramref name="Value"/> means that the range is unbounded on that side.</summary>
internal readonly record struct RangeBound(SqlValue Value, bool IsInclusive, bool IsLower)
{
    /// <summary>Orders bounds by position: <c>(1</c> comes after <c>[1</c>, and <c>1)</c> comes before <c>1]</c>.</summary>
    public int CompareTo(RangeBound other, SqlType element)
    {
        if (Value.IsNull || other.Value.IsNull)
        {
            if (Value.IsNull && other.Value.IsNull)
                return IsLower == other.IsLower ? 0 : IsLower ? -1 : 1;
            return Value.IsNull == IsLower && Value.IsNull ? -1 : Value.IsNull ? 1 : other.IsLower ? 1 : -1;
        }

        int order = element.Format.Compare(Value, other.Value);
        if (order != 0 || (IsInclusive && other.IsInclusive) || (!IsInclusive && !other.IsInclusive && IsLower == other.IsLower))
            return order;
        return !IsInclusive ? IsLower ? 1 : -1 : other.IsLower ? -1 : 1;
    }

    /// <summary>Returns the bound of the adjacent range: <c>[1</c> becomes <c>1)</c>.</summary>
    public RangeBound Flip() => new(Value, !IsInclusive, !IsLower);
}

/// <summary>A value of a range type, possibly empty. Ranges of integers and dates are kept in the canonical form <c>[1,5)</c>.</summary>
internal sealed record SqlRange(RangeBound Lower, RangeBound Upper, bool IsEmpty = false)
{
    public static SqlRange Empty { get; } = new(new RangeBound(SqlValue.Null, false, true), new RangeBound(SqlValue.Null, false, false), true);

    /// <exception cref="SqlException">The lower bound is greater than the upper bound (22000).</exception>
    public static SqlRange Create(SqlType element, RangeBound lower, RangeBound upper)
    {
        (lower, upper) = (ToCanonical(element, lower), ToCanonical(element, upper));
        if (lower.Value.IsNull || upper.Value.IsNull)
            return new SqlRange(lower with { IsInclusive = lower.IsInclusive && !lower.Value.IsNull },
                upper with { IsInclusive = upper.IsInclusive && !upper.Value.IsNull });
        int order = element.Format.Compare(lower.Value, upper.Value);
        if (order > 0)
            throw new SqlException(SqlState.DataException, "range lower bound must be less than or equal to range upper bound");
        return order == 0 && !(lower.IsInclusive && upper.IsInclusive) ? Empty : new SqlRange(lower, upper);
    }

    private static RangeBound ToCanonical(SqlType element, RangeBound bound)
    {
        bool isDiscrete = element == SqlTypes.Int4 || element == SqlTypes.Int8 || element == SqlTypes.Date;
        if (!isDiscrete || bound.Value.IsNull || bound.IsInclusive == bound.IsLower
            || (element == SqlTypes.Date && !Times.Calendar.IsFiniteDate(bound.Value.Integer)))
            return bound;
        return bound with { Value = NumberFunctions.Check((Int128)bound.Value.Integer + 1, element), IsInclusive = bound.IsLower };
    }

    // ---- relations

    public bool Contains(SqlRange other, SqlType element) => other.IsEmpty
        || (!IsEmpty && Lower.CompareTo(other.Lower, element) <= 0 && Upper.CompareTo(other.Upper, element) >= 0);

    public bool Contains(SqlValue value, SqlType element) =>
        !IsEmpty && Contains(new SqlRange(new RangeBound(value, true, true), new RangeBound(value, true, false)), element);

    public bool Overlaps(SqlRange other, SqlType element) => !IsEmpty && !other.IsEmpty
        && Lower.CompareTo(other.Upper, element) <= 0 && other.Lower.CompareTo(Upper, element) <= 0;

    public bool IsBefore(SqlRange other, SqlType element) =>
        !IsEmpty && !other.IsEmpty && Upper.CompareTo(other.Lower, element) < 0;

    /// <summary>Implements <c>-|-</c>: the ranges touch, with no gap and no overlap.</summary>
    public bool IsAdjacent(SqlRange other, SqlType element) =>
        !IsEmpty && !other.IsEmpty && (Touch(Upper, other.Lower, element) || Touch(other.Upper, Lower, element));

    private static bool Touch(RangeBound upper, RangeBound lower, SqlType element) => !upper.Value.IsNull && !lower.Value.IsNull
        && upper.IsInclusive != lower.IsInclusive && element.Format.Compare(upper.Value, lower.Value) == 0;

    public int CompareTo(SqlRange other, SqlType element)
    {
        if (IsEmpty || other.IsEmpty)
            return other.IsEmpty.CompareTo(IsEmpty);
        int order = Lower.CompareTo(other.Lower, element);
        return order != 0 ? order : Upper.CompareTo(other.Upper, element);
    }

    // ---- sets

    public SqlRange Intersect(SqlRange other, SqlType element) => !Overlaps(other, element) ? Empty : new SqlRange(
        Lower.CompareTo(other.Lower, element) >= 0 ? Lower : other.Lower, Upper.CompareTo(other.Upper, element) <= 0 ? Upper : other.Upper);

    /// <summary>Returns the smallest range that contains both ranges, as <c>range_merge</c> does.</summary>
    public SqlRange Merge(SqlRange other, SqlType element)
    {
        if (IsEmpty || other.IsEmpty)
            return IsEmpty ? other : this;
        return new SqlRange(Lower.CompareTo(other.Lower, element) <= 0 ? Lower : other.Lower,
            Upper.CompareTo(other.Upper, element) >= 0 ? Upper : other.Upper);
    }

    public SqlRange Union(SqlRange other, SqlType element) =>
        IsEmpty || other.IsEmpty || Overlaps(other, element) || IsAdjacent(other, element)
            ? Merge(other, element) : throw new SqlException(SqlState.DataException, "result of range union would not be contiguous");

    public SqlRange Subtract(SqlRange other, SqlType element)
    {
        if (!Overlaps(other, element))
            return this;
        bool keepsStart = Lower.CompareTo(other.Lower, element) < 0;
        bool keepsEnd = Upper.CompareTo(other.Upper, element) > 0;
        if (keepsStart && keepsEnd)
            throw new SqlException(SqlState.DataException, "result of range difference would not be contiguous");
        if (!keepsStart && !keepsEnd)
            return Empty;
        return keepsStart ? Create(element, Lower, other.Lower.Flip()) : Create(element, other.Upper.Flip(), Upper);
    }
}
