using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Json;

/// <summary>A jsonb object. Keys are sorted by length and then by bytes, which is the order in which PostgreSQL shows them.</summary>
internal sealed class JsonObject : JsonValue
{
    // Each lookup in the unparsed text scans it from the start, so the object is parsed after this many lookups.
    private const int SearchesOfTextMax = 64;

    private readonly ReadOnlyMemory<byte> _source;
    private Parts? _parts;
    private int _searchCount;       // races are harmless, an approximate count is enough

    /// <summary>Creates an object. If a key occurs more than once, its last value wins.</summary>
    public JsonObject(IEnumerable<KeyValuePair<string, JsonValue>> members)
    {
        KeyValuePair<string, JsonValue>[] all = [.. members];
        if (!AreAscending(all))
            all = Sort(all);
        _parts = new(all, MeasureAround(all.Select(static member => member.Value)));
    }

    /// <summary>Wraps canonical text without parsing it; see <see cref="JsonText.Read"/>.</summary>
    public JsonObject(ReadOnlyMemory<byte> text) => _source = text;

    private JsonObject(Parts parts) => _parts = parts;

    public static JsonObject Empty { get; } = new(members: []);

    public override ReadOnlyMemory<byte> Source => _source;

    /// <summary>The members in their order. The caller must not change the array.</summary>
    public KeyValuePair<string, JsonValue>[] Members => Parsed.Members;

    public int Count => Parsed.Members.Length;

    protected override Extent Measured => Parsed.Measured;

    private Parts Parsed => _parts ??= ((JsonObject)JsonParser.Parse(ToString())).Parsed;

    public override string TypeName => "object";

    protected override int Rank => 5;

    public bool TryGet(string key, [NotNullWhen(true)] out JsonValue? value)
    {
        if (TrySearch(key, out ReadOnlySpan<byte> member))
        {
            value = member.IsEmpty ? null : JsonText.Read(member);
            return value is not null;
        }

        int at = Parsed.Members.AsSpan().BinarySearch(new Place(key));
        value = at < 0 ? null : Parsed.Members[at].Value;
        return value is not null;
    }

    /// <summary>Returns a member as <see cref="JsonValue.ToText"/> converts it, or null if it is missing.</summary>
    public string? TextOf(string key) =>
        TrySearch(key, out ReadOnlySpan<byte> member) ? JsonText.ReadAsText(member) : Step(key)?.ToText();

    /// <returns>False if the key has to be looked up among the parsed members.</returns>
    [SkipLocalsInit]
    private bool TrySearch(string key, out ReadOnlySpan<byte> member)
    {
        member = [];
        Span<byte> bytes = stackalloc byte[JsonText.NeedleBytesMax];
        if (_parts is not null || ++_searchCount > SearchesOfTextMax || JsonText.TryEncode(key, bytes) is not (>= 0 and int length))
            return false;
        member = JsonText.FindMember(_source.Span, bytes[..length]);
        return true;
    }

    /// <summary>Adds the members of another object, which replace those with the same keys. Nothing has to be sorted again.</summary>
    public JsonObject With(JsonObject other)
    {
        ReadOnlySpan<KeyValuePair<string, JsonValue>> rest = Parsed.Members;
        List<KeyValuePair<string, JsonValue>> merged = new(Count + other.Count);
        foreach (KeyValuePair<string, JsonValue> member in other.Parsed.Members)
        {
            int at = rest.BinarySearch(new Place(member.Key));
            merged.AddRange(rest[..(at < 0 ? ~at : at)]);
            merged.Add(member);
            rest = rest[(at < 0 ? ~at : at + 1)..];
        }

        merged.AddRange(rest);
        return new JsonObject(new Parts([.. merged], merged.Count == Count + other.Count
            ? MeasureAround(other.Members.Select(static member => member.Value), Measured)
            : MeasureAround(merged.Select(static member => member.Value))));
    }

    protected override int CompareSame(JsonValue other)
    {
        StackGuard.Check();
        KeyValuePair<string, JsonValue>[] first = Parsed.Members, second = ((JsonObject)other).Parsed.Members;
        int order = first.Length.CompareTo(second.Length);
        for (int i = 0; order == 0 && i < first.Length; i++)
        {
            order = Texts.Compare(first[i].Key, second[i].Key);
            if (order == 0)
                order = first[i].Value.CompareTo(second[i].Value);
        }

        return order;
    }

    public override void Write(StringBuilder text)
    {
        if (!_source.IsEmpty)
        {
            text.Append(ToString());
            return;
        }

        StackGuard.Check();
        text.Append('{');
        bool isFirst = true;
        foreach ((string key, JsonValue value) in Parsed.Members)
        {
            if (!isFirst)
                text.Append(", ");
            isFirst = false;
            JsonString.WriteQuoted(text, key);
            text.Append(": ");
            value.Write(text);
            Texts.CheckGrowth(text);
        }

        text.Append('}');
    }

    private static bool AreAscending(KeyValuePair<string, JsonValue>[] members)
    {
        for (int i = 1; i < members.Length; i++)
        {
            if (new Place(members[i - 1].Key).CompareTo(members[i]) >= 0)
                return false;
        }

        return true;
    }

    private static KeyValuePair<string, JsonValue>[] Sort(KeyValuePair<string, JsonValue>[] members)
    {
        (Place Key, int Number)[] order = [.. members.Select(static (member, i) => (new Place(member.Key), i))];
        order.AsSpan().Sort(members.AsSpan(), static (x, y) => x.Key.Compare(y.Key) is not 0 and int first ? first : x.Number - y.Number);
        return [.. members.Where((member, i) => i + 1 == members.Length || members[i + 1].Key != member.Key)];
    }

    private sealed record Parts(KeyValuePair<string, JsonValue>[] Members, Extent Measured);

    /// <summary>A key's sort position: by UTF-8 length, and then by bytes.</summary>
    private readonly struct Place(string key) : IComparable<KeyValuePair<string, JsonValue>>
    {
        private readonly string _key = key;
        private readonly int _bytes = Encoding.UTF8.GetByteCount(key);

        public int Compare(Place other) => _bytes != other._bytes ? _bytes - other._bytes : Texts.Compare(_key, other._key);

        public int CompareTo(KeyValuePair<string, JsonValue> other) => Compare(new Place(other.Key));
    }
}
