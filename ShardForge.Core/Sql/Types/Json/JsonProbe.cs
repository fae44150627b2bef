namespace ShardForge.Sql.Types.Json;

/// <summary>A test of a value's canonical text, which builds no <see cref="JsonValue"/> for the parts that it skips. Thread-safe.</summary>
/// <remarks>
/// <c>doc @> '{"tags": ["red"]}'</c> is <c>Member("tags", AnyElement(Equal("red")))</c>. An empty text stands for a missing value.
/// </remarks>
internal abstract class JsonProbe
{
    /// <summary>The most parts of a constant or a path that are turned into probes. This also bounds their recursion.</summary>
    public const int PartsMax = 32;

    public static JsonProbe Exists { get; } = new Kind(opening: null);

    /// <summary>Bytes that occur in every text that passes, or null.</summary>
    public virtual byte[]? Needle => null;

    /// <summary>Tests a value. <paramref name="state"/> is passed on to the probes of higher layers.</summary>
    public abstract bool Holds(ReadOnlySpan<byte> text, object? state);

    /// <summary>Returns the probe for <c>@></c>, or null if the contained value is too large or has a key that needs escapes.</summary>
    public static JsonProbe? TryContaining(JsonValue part)
    {
        int room = PartsMax;
        return part is JsonObject or JsonArray ? Containing(part, ref room) : new AnyElement(EqualTo(part), orItself: true);
    }

    /// <summary>Returns the probe for <c>?</c>, or null if the key needs escapes.</summary>
    public static JsonProbe? TryHavingKey(string key) => Member.TryCreate(key, Exists) is { } member
        ? new Any([member, new AnyElement(EqualTo(new JsonString(key)), orItself: true)]) : null;

    /// <summary>Returns the probe for equality with a scalar. Only numbers have more than one canonical text, such as 1 and 1.0.</summary>
    public static JsonProbe EqualTo(JsonValue scalar) =>
        scalar is JsonNumber number ? new Number("=", number.Value, new Scalar(scalar.Equals))
            : new SameText(Texts.ToUtf8(scalar.ToString()));

    /// <summary>Returns the probe for <c>->> … = text</c>, or null if the text needs escapes.</summary>
    public static JsonProbe? TryReadingAs(string text) => JsonText.IsPlain(text) ? new ReadsAs(Texts.ToUtf8(text)) : null;

    private static JsonProbe? Containing(JsonValue part, ref int room)
    {
        if (--room < 0)
            return null;
        if (part is not (JsonObject or JsonArray))
            return EqualTo(part);
        List<JsonProbe> all = [];
        foreach ((string? key, JsonValue value) in (part as JsonObject)?.Members.Select(static each => ((string?)each.Key, each.Value))
            ?? ((JsonArray)part).Items.Select(static item => ((string?)null, item)))
        {
            if (Containing(value, ref room) is not { } inner
                || (key is null ? new AnyElement(inner, orItself: false) : (JsonProbe?)Member.TryCreate(key, inner)) is not { } probe)
            {
                return null;
            }

            all.Add(probe);
        }

        return all switch { [] => new Kind(part is JsonObject ? '{' : '['), [var only] => only, _ => new All([.. all]) };
    }

    /// <summary>Tests a member of an object. The member of any other value is missing.</summary>
    internal sealed class Member(byte[] key, JsonProbe next) : JsonProbe
    {
        // The documents of a table are mostly alike, so the search starts at the end that was nearer the last time. Races are harmless.
        private bool _isLate;

        public override byte[]? Needle => next.Needle;

        public static Member? TryCreate(string key, JsonProbe next) => JsonText.IsPlain(key) ? new(Texts.ToUtf8(key), next) : null;

        public override bool Holds(ReadOnlySpan<byte> text, object? state)
        {
            if (text is not [(byte)'{', ..])
                return next.Holds([], state);
            if (!_isLate || !JsonText.TryFindMemberFromEnd(text, key, out ReadOnlySpan<byte> value))
            {
                value = JsonText.FindMember(text, key);
                if ((text.Length > JsonText.ShortBytesMax && (!text.Overlaps(value, out int at) || at > text.Length / 2)) != _isLate)
                    _isLate = !_isLate;
            }

            return next.Holds(value, state);
        }
    }

    /// <summary>Holds if an element of an array passes. With <paramref name="orItself"/>, any other value is its own element.</summary>
    internal sealed class AnyElement(JsonProbe next, bool orItself) : JsonProbe
    {
        private readonly byte[]? _needle = next.Needle;

        public override byte[]? Needle => _needle;

        public override bool Holds(ReadOnlySpan<byte> text, object? state)
        {
            if (text is not [(byte)'[', ..])
                return orItself && next.Holds(text, state);
            if (_needle is not null && Texts.IndexOf<byte>(text, _needle) < 0)
                return false;
            for (ReadOnlySpan<byte> rest = text[1..], item; rest.Length > 1; rest = JsonText.After(rest, item))
            {
                if (next.Holds(item = JsonText.FirstValueOf(rest), state))
                    return true;
            }

            return false;
        }
    }

    internal sealed class All(JsonProbe[] probes) : JsonProbe
    {
        public override byte[]? Needle => probes.Select(static each => each.Needle).MaxBy(static needle => needle?.Length ?? 0);

        public override bool Holds(ReadOnlySpan<byte> text, object? state)
        {
            foreach (JsonProbe probe in probes)
            {
                if (!probe.Holds(text, state))
                    return false;
            }

            return true;
        }
    }

    internal sealed class Any(JsonProbe[] probes) : JsonProbe
    {
        public override bool Holds(ReadOnlySpan<byte> text, object? state)
        {
            foreach (JsonProbe probe in probes)
            {
                if (probe.Holds(text, state))
                    return true;
            }

            return false;
        }
    }

    /// <summary>Tests a parsed scalar. Any object or array is given to the test as an empty object.</summary>
    internal sealed class Scalar(Func<JsonValue, bool> test) : JsonProbe
    {
        public override bool Holds(ReadOnlySpan<byte> text, object? state) =>
            !text.IsEmpty && test(text[0] is (byte)'{' or (byte)'[' ? JsonObject.Empty : JsonText.ReadScalar(text));
    }

    /// <summary>Compares a number of up to <see cref="BytesMax"/> bytes with a constant. Other values go to another probe.</summary>
    internal sealed class Number(string symbol, SqlNumeric constant, JsonProbe otherwise) : JsonProbe
    {
        private readonly bool _ifLess = symbol is "<" or "<=" or "<>" or "!=", _ifGreater = symbol is ">" or ">=" or "<>" or "!=";
        private readonly bool _ifEqual = symbol is "=" or "==" or "<=" or ">=";

        public int BytesMax { get; init; } = int.MaxValue;

        /// <summary>Whether a number with a decimal point goes to the other probe.</summary>
        public bool IsWhole { get; init; }

        public override bool Holds(ReadOnlySpan<byte> text, object? state) =>
            text.Length > BytesMax || !JsonText.TryReadSmallNumber(text, out SqlNumeric number) || (IsWhole && number.DecimalPlaces > 0)
                ? otherwise.Holds(text, state) : number.CompareTo(constant) switch { < 0 => _ifLess, 0 => _ifEqual, _ => _ifGreater };
    }

    private sealed class Kind(char? opening) : JsonProbe
    {
        public override bool Holds(ReadOnlySpan<byte> text, object? state) => !text.IsEmpty && (opening is null || text[0] == opening);
    }

    private sealed class SameText(byte[] wanted) : JsonProbe
    {
        // The search compares the first and the last byte of a needle first, and quotes are everywhere.
        public override byte[]? Needle => wanted is [(byte)'"', _, _, ..] ? wanted[1..^1] : null;

        public override bool Holds(ReadOnlySpan<byte> text, object? state) => text.SequenceEqual(wanted);
    }

    private sealed class ReadsAs(byte[] wanted) : JsonProbe
    {
        public override bool Holds(ReadOnlySpan<byte> text, object? state) =>
            text is not ([] or [(byte)'n', ..]) && (text[0] == '"' ? text[1..^1] : text).SequenceEqual(wanted);
    }
}
