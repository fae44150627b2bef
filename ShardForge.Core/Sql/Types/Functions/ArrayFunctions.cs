using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The array functions and operators (section 9.19 of PostgreSQL's manual).</summary>
internal static class ArrayFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddShape(catalog);
        AddJoining(catalog);
        AddSearch(catalog);
        AddText(catalog);
        AddFill(catalog);
        catalog.AddBoundOperator("@>(anyarray, anyarray) bool", static types => (arguments, _) =>
            SqlValue.From(Contains(types[0], arguments[0].Array, arguments[1].Array)));
        catalog.AddBoundOperator("<@(anyarray, anyarray) bool", static types => (arguments, _) =>
            SqlValue.From(Contains(types[0], arguments[1].Array, arguments[0].Array)));
        catalog.AddBoundOperator("&&(anyarray, anyarray) bool", static types => (arguments, _) =>
            SqlValue.From(Array.Exists(arguments[0].Array.Elements, IsIn(types[0], arguments[1].Array, arguments[0].Array))));
    }

    private static bool Contains(SqlType type, SqlArray whole, SqlArray part) =>
        Array.TrueForAll(part.Elements, IsIn(type, whole, part));

    /// <summary>
    /// Returns a test for membership in <paramref name="whole"/>, which is hashed first if <paramref name="wanted"/> has many elements to
    /// test.
    /// </summary>
    private static Predicate<SqlValue> IsIn(SqlType type, SqlArray whole, SqlArray wanted)
    {
        const int FewMax = 32;
        if (wanted.Elements.Length <= FewMax || !type.Element!.Format.HasOrder)
            return element => IndexOf(type, whole.Elements, element, isNullEqual: false) >= 0;
        TypeFormat format = type.Element.Format;
        HashSet<SqlValue> present = new(whole.Elements.Where(static element => !element.IsNull),
            EqualityComparer<SqlValue>.Create((left, right) => format.Compare(left, right) == 0, Hash));
        return element => !element.IsNull && present.Contains(element);

        int Hash(SqlValue element)
        {
            Interrupts.Spend(element.HeapBytes + 16L);
            return format.Hash(element);
        }
    }

    private static int IndexOf(SqlType arrayType, SqlValue[] elements, SqlValue wanted, bool isNullEqual, int first = 0)
    {
        SqlType element = arrayType.Element!;
        Interrupts.Spend(elements.Length);
        return Array.FindIndex(elements, first, each => each.IsNull || wanted.IsNull
            ? isNullEqual && each.IsNull && wanted.IsNull
            : element.Format.Compare(each, wanted) == 0);
    }

    // ---- shape

    private static void AddShape(FunctionCatalog catalog)
    {
        catalog.Add("array_length(anyarray, int4) int4",
            static (arguments, _) => Dimension(arguments, static (array, i) => array.Lengths[i]));
        catalog.Add("array_lower(anyarray, int4) int4",
            static (arguments, _) => Dimension(arguments, static (array, i) => array.LowerBounds[i]));
        catalog.Add("array_upper(anyarray, int4) int4", static (arguments, _) =>
            Dimension(arguments, static (array, i) => array.LowerBounds[i] + array.Lengths[i] - 1));
        catalog.Add("cardinality(anyarray) int4", static (arguments, _) => SqlValue.From((long)arguments[0].Array.AsSpan().Length));
        catalog.Add("array_ndims(anyarray) int4", static (arguments, _) =>
            arguments[0].Array.Lengths.Length is > 0 and var count ? SqlValue.From(count) : SqlValue.Null);
        catalog.Add("array_dims(anyarray) text", static (arguments, _) =>
        {
            SqlArray array = arguments[0].Array;
            return array.Lengths.Length == 0 ? SqlValue.Null : SqlValue.From(string.Concat(array.Lengths.Select((length, i) =>
                string.Create(CultureInfo.InvariantCulture, $"[{array.LowerBounds[i]}:{array.LowerBounds[i] + length - 1}]"))));
        });
    }

    private static SqlValue Dimension(ReadOnlySpan<SqlValue> arguments, Func<SqlArray, int, int> read)
    {
        long number = arguments[1].Integer;
        return number >= 1 && number <= arguments[0].Array.Lengths.Length
            ? SqlValue.From((long)read(arguments[0].Array, (int)number - 1))
            : SqlValue.Null;
    }

    /// <summary>
    /// Registers array_fill. In <c>array_fill(7, array[3], array[2])</c> the arrays give each dimension's length and lower bound.
    /// </summary>
    private static void AddFill(FunctionCatalog catalog) =>
        catalog.AddBound("array_fill(anyelement, int4[], int4[]?) anyarray", static types => (arguments, _) =>
        {
            const int DimensionsMax = 6;
            if (arguments[1].IsNull || (arguments.Length > 2 && arguments[2].IsNull))
                throw new SqlException(SqlState.NullNotAllowed, "dimension array or low bound array cannot be null");
            SqlValue[] sizes = arguments[1].Array.Elements;
            SqlValue[] bounds = arguments.Length > 2 ? arguments[2].Array.Elements : [.. sizes.Select(static _ => SqlValue.From(1L))];
            if (Array.Exists(sizes, static size => size.IsNull) || Array.Exists(bounds, static each => each.IsNull))
                throw new SqlException(SqlState.NullNotAllowed, "dimension values cannot be null");
            if (arguments[1].Array.Lengths.Length > 1 || sizes.Length != bounds.Length)
                throw new SqlException(SqlState.ArraySubscriptError, "wrong number of array subscripts");
            if (sizes.Length > DimensionsMax)
                throw new SqlException(SqlState.LimitExceeded, "number of array dimensions exceeds the maximum allowed (6)");
            int[] lengths = [.. sizes.Select(static size => (int)size.Integer)];
            long count = lengths.Aggregate(1L, static (product, length) => Math.Min(product * Math.Max(length, 0), int.MaxValue));
            if (count > 0x7FFFFFF || Array.Exists(lengths, static length => length < 0))
                throw new SqlException(SqlState.LimitExceeded, "array size exceeds the maximum allowed (134217727)");
            SizeLimits.CheckArray(count);
            Texts.CheckSize(count * arguments[0].HeapBytes / 8);
            Interrupts.Spend(count);
            if (count == 0 || lengths.Length == 0)
                return SqlValue.From(SqlArray.Empty(types[0]));
            if (lengths.Zip(bounds).FirstOrDefault(static each => each.First + each.Second.Integer > int.MaxValue) is ( > 0, var bound))
                throw new SqlException(SqlState.LimitExceeded, $"array lower bound is too large: {bound.Integer}");
            SqlValue[] elements = new SqlValue[count];
            Array.Fill(elements, arguments[0]);
            return SqlValue.From(new SqlArray(types[0], lengths, [.. bounds.Select(static each => (int)each.Integer)], elements));
        }, isStrict: false);

    // ---- concatenation

    private static void AddJoining(FunctionCatalog catalog)
    {
        Func<IReadOnlyList<SqlType>, FunctionBody> append = static types =>
            (arguments, _) => SqlValue.From(Append(types[0].Element!, arguments[0], arguments[1]));
        Func<IReadOnlyList<SqlType>, FunctionBody> prepend = static types =>
            (arguments, _) => SqlValue.From(Prepend(types[1].Element!, arguments[0], arguments[1]));
        FunctionBody join = static (arguments, _) => arguments[0].IsNull ? arguments[1]
            : arguments[1].IsNull ? arguments[0] : SqlValue.From(Join(arguments[0].Array, arguments[1].Array));
        catalog.AddBound("array_append(anycompatiblearray, anycompatible) anycompatiblearray", append, isStrict: false);
        catalog.AddBoundOperator("||(anycompatiblearray, anycompatible) anycompatiblearray", append, isStrict: false);
        catalog.AddBound("array_prepend(anycompatible, anycompatiblearray) anycompatiblearray", prepend, isStrict: false);
        catalog.AddBoundOperator("||(anycompatible, anycompatiblearray) anycompatiblearray", prepend, isStrict: false);
        catalog.AddNullable("array_cat(anycompatiblearray, anycompatiblearray) anycompatiblearray", join);
        catalog.AddBoundOperator("||(anycompatiblearray, anycompatiblearray) anycompatiblearray", _ => join, isStrict: false);
    }

    private static SqlArray Append(SqlType element, SqlValue array, SqlValue value) =>
        array.IsNull || array.Array.AsSpan().IsEmpty ? SqlArray.Of(element, value) : RequireFlat(array.Array).Extend([value]);

    private static SqlArray Prepend(SqlType element, SqlValue value, SqlValue array)
    {
        if (array.IsNull || array.Array.Elements.Length == 0)
            return SqlArray.Of(element, value);
        SqlArray whole = RequireFlat(array.Array);
        return whole with { Lengths = [whole.Lengths[0] + 1], Elements = [value, .. whole.Elements] };
    }

    private static SqlArray RequireFlat(SqlArray array) => array.Lengths.Length <= 1
        ? array
        : throw new SqlException(SqlState.DataException, "argument must be empty or one-dimensional array");

    /// <summary>Concatenates arrays. An array of n dimensions also accepts an array of n - 1 dimensions as one more slice.</summary>
    private static SqlArray Join(SqlArray left, SqlArray right)
    {
        if (left.AsSpan().IsEmpty)
            return right;
        if (right.AsSpan().IsEmpty)
            return left;
        if (left.Lengths.Length == 1 && right.Lengths.Length == 1)
            return left.Extend(right.AsSpan());
        SizeLimits.CheckArray((long)left.Elements.Length + right.Elements.Length);
        int difference = left.Lengths.Length - right.Lengths.Length;
        SqlArray outer = difference >= 0 ? left : right;
        SqlArray inner = difference >= 0 ? right : left;
        int added = difference == 0 ? inner.Lengths[0] : 1;
        bool fits = Math.Abs(difference) <= 1
            && outer.Lengths.AsSpan(1).SequenceEqual(difference == 0 ? inner.Lengths.AsSpan(1) : inner.Lengths)
            && outer.LowerBounds.AsSpan(1).SequenceEqual(difference == 0 ? inner.LowerBounds.AsSpan(1) : inner.LowerBounds);
        return fits
            ? outer with { Lengths = [outer.Lengths[0] + added, .. outer.Lengths[1..]], Elements = [.. left.Elements, .. right.Elements] }
            : throw new SqlException(SqlState.ArraySubscriptError, "cannot concatenate incompatible arrays");
    }

    // ---- search

    private static SqlArray RequireSearchable(SqlArray array) =>
        array.Lengths.Length <= 1 ? array : throw SqlException.NotSupported("A search in an array of several dimensions");

    private static void AddSearch(FunctionCatalog catalog)
    {
        catalog.AddBound("array_position(anycompatiblearray, anycompatible, int4?) int4", static types => (arguments, _) =>
        {
            if (arguments[0].IsNull || arguments[0].Array.Elements.Length == 0)
                return SqlValue.Null;
            SqlArray array = RequireSearchable(arguments[0].Array);
            if (arguments is [_, _, { IsNull: true }])
                throw new SqlException(SqlState.NullNotAllowed, "initial position must not be null");
            int first = arguments.Length > 2 ? (int)Math.Clamp(arguments[2].Integer - array.LowerBounds[0], 0, int.MaxValue) : 0;
            int index = first >= array.Elements.Length ? -1 : IndexOf(types[0], array.Elements, arguments[1], isNullEqual: true, first);
            return index < 0 ? SqlValue.Null : SqlValue.From((long)index + array.LowerBounds[0]);
        }, isStrict: false);
        catalog.AddBound("array_positions(anycompatiblearray, anycompatible) int4[]", static types => (arguments, _) =>
        {
            if (arguments[0].IsNull)
                return SqlValue.Null;
            SqlArray array = RequireSearchable(arguments[0].Array);
            SqlValue wanted = arguments[1];
            List<SqlValue> places = [];
            for (int i = 0; i < array.Elements.Length; i++)
            {
                if (IndexOf(types[0], [array.Elements[i]], wanted, isNullEqual: true) == 0)
                    places.Add(SqlValue.From((long)i + array.LowerBounds[0]));
            }

            return SqlValue.From(SqlArray.Of(SqlTypes.Int4, [.. places]));
        }, isStrict: false);
        catalog.AddBound("array_remove(anycompatiblearray, anycompatible) anycompatiblearray", static types => (arguments, _) =>
        {
            if (arguments[0].IsNull)
                return SqlValue.Null;
            SqlArray array = RequireSearchable(arguments[0].Array);
            SqlValue removed = arguments[1];
            SqlValue[] kept = Array.FindAll(array.Elements, element => IndexOf(types[0], [element], removed, isNullEqual: true) < 0);
            return SqlValue.From(kept.Length == 0
                ? SqlArray.Empty(array.ElementType) : array with { Lengths = [kept.Length], Elements = kept });
        }, isStrict: false);
        catalog.AddBound("array_replace(anycompatiblearray, anycompatible, anycompatible) anycompatiblearray",
            static types => (arguments, _) =>
        {
            if (arguments[0].IsNull)
                return SqlValue.Null;
            (SqlValue from, SqlValue to) = (arguments[1], arguments[2]);
            SqlArray array = arguments[0].Array;
            return SqlValue.From(array with
            {
                Elements = Array.ConvertAll(array.Elements, element => IndexOf(types[0], [element], from, isNullEqual: true) == 0
                    ? to
                    : element),
            });
        }, isStrict: false);
        catalog.Add("trim_array(anyarray, int4) anyarray", static (arguments, _) =>
        {
            SqlArray array = arguments[0].Array;
            long length = array.Lengths.Length == 0 ? 0 : array.Lengths[0];
            long kept = length - arguments[1].Integer;
            return kept >= 0 && kept <= length
                ? SqlValue.From(kept == 0 ? SqlArray.Empty(array.ElementType) : array with
                {
                    Lengths = [(int)kept, .. array.Lengths[1..]],
                    LowerBounds = Array.ConvertAll(array.Lengths, static _ => 1),
                    Elements = array.Elements[..(int)(array.Elements.Length / length * kept)],
                })
                : throw new SqlException(SqlState.ArraySubscriptError,
                    $"number of elements to trim must be between 0 and {length}");
        });
    }

    // ---- text

    private static void AddText(FunctionCatalog catalog)
    {
        catalog.AddBound("array_to_string(anyarray, text, text?) text", static types => (arguments, context) =>
        {
            if (arguments[0].IsNull || arguments[1].IsNull)
                return SqlValue.Null;
            string? forNull = arguments.Length > 2 && !arguments[2].IsNull ? arguments[2].Text : null;
            IEnumerable<string> parts = arguments[0].Array.Elements
                .Where(element => !element.IsNull || forNull is not null)
                .Select(element => element.IsNull ? forNull! : types[0].Element!.Format.Format(element, context));
            return SqlValue.From(Texts.Join(arguments[1].Text, parts));
        }, Volatility.Stable, isStrict: false);
        catalog.AddNullable("string_to_array(text, text, text?) text[]", static (arguments, _) => arguments[0].IsNull
            ? SqlValue.Null
            : SqlValue.From(SqlArray.Of(SqlTypes.Text, [.. Split([.. arguments])])));
        catalog.AddNullableRows("string_to_table(text, text, text?) text",
            static (arguments, _) => arguments[0].IsNull ? [] : Split(arguments).Select(static part => new[] { part }));
    }

    /// <summary>Splits a text. A NULL separator splits it into characters, and parts that equal the third argument become NULL.</summary>
    private static IEnumerable<SqlValue> Split(SqlValue[] arguments)
    {
        string text = arguments[0].Text;
        string? forNull = arguments.Length > 2 && !arguments[2].IsNull ? arguments[2].Text : null;
        IEnumerable<string> parts = text.Length == 0 ? []
            : arguments[1].IsNull ? text.EnumerateRunes().Select(rune => rune.ToString())
            : arguments[1].Text.Length == 0 ? [text] : Texts.Split(text, arguments[1].Text);
        return parts.Select((part, index) =>
        {
            Interrupts.Spend(16);
            SizeLimits.CheckArray(index);
            return part == forNull ? SqlValue.Null : SqlValue.From(part);
        });
    }
}
