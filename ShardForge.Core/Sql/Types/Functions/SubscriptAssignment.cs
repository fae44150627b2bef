using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements assignment to an element or slice of an array or jsonb value. The arguments are the old value, the new part and the
/// subscripts.
/// </summary>
internal static class SubscriptAssignment
{
    /// <summary>Limits the result's size, because an assignment far beyond the end fills the gap with NULLs.</summary>
    private const int ElementsMax = 1 << 22;
    private const int DimensionsMax = 6;

    /// <summary>
    /// Assigns to an element or slice. For a slice, the subscripts are all the lower bounds followed by all the upper bounds.
    /// </summary>
    public static SqlValue SetArray(ReadOnlySpan<SqlValue> arguments, SqlType element, bool isSlice)
    {
        long[] bounds = Array.ConvertAll(SubscriptsOf(arguments), static bound => bound.Integer);
        if (isSlice && arguments[1].IsNull)
            return arguments[0];
        int rank = isSlice ? bounds.Length / 2 : bounds.Length;
        (long Lower, long Upper)[] part = [.. bounds[..rank].Zip(bounds[^rank..])];
        if (part.Any(static each => each.Lower > each.Upper))
            throw new SqlException(SqlState.ArraySubscriptError, "upper bound cannot be less than lower bound");
        SqlArray old = arguments[0].IsNull ? SqlArray.Empty(element) : arguments[0].Array;
        (long Lower, long Upper)[] shape =
            [.. old.LowerBounds.Zip(old.Lengths, static (lower, length) => ((long)lower, (long)lower + length - 1))];
        part = isSlice ? [.. part, .. shape.Skip(rank)] : part;
        SqlArray array = Grow(old, shape, part);
        SqlValue[] source = isSlice ? arguments[1].Array.Elements : [arguments[1]];
        IEnumerable<long> places = [0];
        foreach ((int dimension, (long lower, long upper)) in part.Index())
        {
            places = places.SelectMany(_ => Enumerable.Range((int)(lower - array.LowerBounds[dimension]), (int)(upper - lower + 1)),
                (outer, inner) => (outer * array.Lengths[dimension]) + inner);
        }

        foreach ((int index, long place) in places.Index())
            array.Elements[place] = index < source.Length
                ? source[index] : throw new SqlException(SqlState.ArraySubscriptError, "source array too small");
        return SqlValue.From(array);
    }

    /// <summary>Returns a copy that is large enough for the assigned part. Only a one-dimensional array can grow.</summary>
    private static SqlArray Grow(SqlArray old, (long Lower, long Upper)[] shape, (long Lower, long Upper)[] part)
    {
        if (shape.Length != 0 && shape.Length != part.Length)
            throw new SqlException(SqlState.ArraySubscriptError, "wrong number of array subscripts");
        (long Lower, long Upper)[] grown = shape.Length == 0
            ? part : [.. shape.Zip(part, static (one, other) => (Math.Min(one.Lower, other.Lower), Math.Max(one.Upper, other.Upper)))];
        if (shape.Length > 1 && !grown.SequenceEqual(shape))
            throw new SqlException(SqlState.ArraySubscriptError, "array subscript out of range");
        double count = grown.Aggregate(1.0, static (product, each) => product * (each.Upper - each.Lower + 1));
        if (count > ElementsMax || grown.Length > DimensionsMax || grown.Any(static each => each.Upper == int.MaxValue))
            throw TooLarge();
        SqlValue[] elements = new SqlValue[(int)count];
        old.Elements.CopyTo(elements, shape.Length == 1 ? shape[0].Lower - grown[0].Lower : 0);
        return new SqlArray(old.ElementType, [.. grown.Select(static each => (int)(each.Upper - each.Lower + 1))],
            [.. grown.Select(static each => (int)each.Lower)], elements);
    }

    public static SqlValue SetJson(ReadOnlySpan<SqlValue> arguments, bool[] areNumbers)
    {
        string[] path =
            [.. SubscriptsOf(arguments).Select((key, i) => areNumbers[i] ? key.Integer.ToString(CultureInfo.InvariantCulture) : key.Text)];
        JsonValue old = !arguments[0].IsNull ? arguments[0].Json : areNumbers[0] ? new JsonArray([]) : new JsonObject([]);
        return SqlValue.From(SetJson(old, path, arguments[1].IsNull ? JsonValue.Null : arguments[1].Json));
    }

    /// <summary>
    /// Assigns at a path, and creates missing containers on the way: an array for an integer subscript, and an object otherwise.
    /// </summary>
    private static JsonValue SetJson(JsonValue? old, string[] path, JsonValue value)
    {
        StackGuard.Check();
        if (path is not [var key, .. var rest])
            return value;
        bool isNumber = JsonValue.TryParseIndex(key, out int index);
        old ??= isNumber ? new JsonArray([]) : new JsonObject([]);
        if (old is JsonObject members)
            return new JsonObject([.. members.Members.Where(each => each.Key != key), new(key, SetJson(members.Step(key), rest, value))]);
        if (old is not JsonArray { Items: var items })
            throw new SqlException(SqlState.InvalidParameterValue, "cannot replace existing key");
        if (!isNumber)
            throw new SqlException(SqlState.InvalidText, $"path element is not an integer: \"{key}\"");
        index += index < 0 ? items.Count : 0;
        if (index is < 0 or > ElementsMax)
            throw index > 0 ? TooLarge() : new SqlException(SqlState.InvalidParameterValue, $"path element is out of range: {key}");
        JsonValue[] changed = [.. items, .. Enumerable.Repeat(JsonValue.Null, Math.Max(index + 1 - items.Count, 0))];
        changed[index] = SetJson(items.ElementAtOrDefault(index), rest, value);
        return new JsonArray(changed);
    }

    private static SqlValue[] SubscriptsOf(ReadOnlySpan<SqlValue> arguments) =>
        arguments[2..].ToArray() is var all && !all.Any(static each => each.IsNull)
        ? all
        : throw new SqlException(SqlState.NullNotAllowed, "subscript in assignment must not be null");

    private static SqlException TooLarge() => new(SqlState.LimitExceeded, $"array size exceeds the maximum allowed ({ElementsMax})");
}
