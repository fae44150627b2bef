using System.Buffers;
using System.Buffers.Binary;
using System.Text;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.JsonPaths;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>The tokens of jsonb: a hash of each scalar with the keys that lead to it. Arrays add nothing to a path.</summary>
/// <remarks><code>
/// {"a": {"b": [1, 2]}, "c": "x"}     jsonb_path_ops   hash(a, b, 1)   hash(a, b, 2)   hash(c, "x")
///                                    jsonb_ops        the same, and the keys at the top: a   c
///
/// scalar   | 'v' | FNV-1a 8 |          key   | 'k' | UTF-8 |
/// </code></remarks>
/// <param name="hasKeys">Whether the strings that the operator <c>?</c> finds are tokens too.</param>
internal sealed class JsonTokenizer(bool hasKeys) : IndexTokenizer
{
    private const ulong Root = 0xCBF2_9CE4_8422_2325, Prime = 0x100_0000_01B3;

    public override void AddTokens(SqlValue value, TokenList tokens)
    {
        foreach (string key in hasKeys ? KeysOf(value.Json) : [])
            tokens.Add(TokenOfKey(key));
        VisitScalars(value.Json, Root, (path, scalar) => tokens.Add(TokenOf(path, scalar, tokens.Scratch)));
    }

    public override bool Serves(string symbol, SqlType column, SqlType argument) =>
        symbol is "@>" or "@?" or "@@" || (hasKeys && symbol is "?" or "?|" or "?&");

    public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context)
    {
        List<TokenQuery> parts = [];
        switch (symbol)
        {
            case "?":
                return column.Has(TokenOfKey(argument.Text));
            case "?|" or "?&":
                parts.AddRange(argument.Array.Elements.Where(static key => !key.IsNull).Select(key => column.Has(TokenOfKey(key.Text))));
                return symbol == "?|" ? TokenQuery.Or(parts) : TokenQuery.And(parts);
            case "@>":
                VisitScalars(argument.Json, Root, (path, scalar) => parts.Add(column.Has(TokenOf(path, scalar, new()))));
                if (parts.Count == 0 && hasKeys)
                    parts.AddRange(KeysOf(argument.Json).Select(key => column.Has(TokenOfKey(key))));
                break;
            case "@?":
                Follow(column, argument.JsonPath.Body, current: null, parts);
                break;
            default:
                parts.Add(WhenTrue(column, argument.JsonPath.Body, current: null));
                break;
        }

        return TokenQuery.And(parts).Inexact;
    }

    private static IEnumerable<string> KeysOf(JsonValue value) => value switch
    {
        JsonObject members => members.Members.Select(static member => member.Key),
        JsonArray array => array.Items.OfType<JsonString>().Select(static item => item.Value),
        JsonString text => [text.Value],
        _ => [],
    };

    private static void VisitScalars(JsonValue value, ulong path, Action<ulong, JsonValue> visit)
    {
        StackGuard.Check();
        if (value is JsonObject members)
        {
            foreach ((string key, JsonValue member) in members.Members)
                VisitScalars(member, Mix(path, key), visit);
        }
        else if (value is JsonArray array)
        {
            foreach (JsonValue item in array.Items)
                VisitScalars(item, path, visit);
        }
        else
        {
            visit(path, value);
        }
    }

    /// <summary>Adds what a row must have for a path expression to find an item.</summary>
    /// <returns>The hash of the keys that lead to the items, or null if they are not known.</returns>
    private static ulong? Follow(TokenColumn column, PathNode node, ulong? current, List<TokenQuery> needed)
    {
        StackGuard.Check();
        if (node is not PathStep step)
            return node is PathRoot ? Root : node is PathCurrent ? current : null;
        ulong? source = Follow(column, step.Source, current, needed);
        if (step is FilterStep filter)
            needed.Add(WhenTrue(column, filter.Condition, source));
        return step switch
        {
            MemberStep { Key: { } key } when source is { } path => Mix(path, key),
            AllElementsStep or ElementsStep or FilterStep => source,
            _ => null,
        };
    }

    private static TokenQuery WhenTrue(TokenColumn column, PathNode predicate, ulong? current)
    {
        StackGuard.Check();
        List<TokenQuery> needed = [];
        switch (predicate)
        {
            case PathLogic logic:
                return TokenQuery.AtLeast(
                    logic.IsAnd ? 2 : 1, [WhenTrue(column, logic.Left, current), WhenTrue(column, logic.Right, current)]);
            case PathExists exists:
                Follow(column, exists.Operand, current, needed);
                break;
            case PathComparison { Operator: "==" } equal when (equal.Right as PathLiteral ?? equal.Left as PathLiteral) is { } literal:
                if (Follow(column, equal.Right is PathLiteral ? equal.Left : equal.Right, current, needed) is { } path)
                    needed.Add(column.Has(TokenOf(path, literal.Value, new())));
                break;
        }

        return TokenQuery.And(needed);
    }

    private static byte[] TokenOfKey(string key) => [(byte)'k', .. Encoding.UTF8.GetBytes(key)];

    private static ReadOnlySpan<byte> TokenOf(ulong path, JsonValue scalar, ArrayBufferWriter<byte> buffer)
    {
        buffer.ResetWrittenCount();
        ulong hash = Mix(path, scalar.TypeName);
        if (scalar is JsonNumber number)
            NumericKey.Append(buffer, number.Value);
        else
            hash = Mix(hash, scalar is JsonString text ? text.Value : scalar.ToString());
        foreach (byte each in buffer.WrittenSpan)
            hash = unchecked((hash ^ each) * Prime);

        buffer.ResetWrittenCount();
        Span<byte> token = buffer.GetSpan(1 + sizeof(ulong))[..(1 + sizeof(ulong))];
        token[0] = (byte)'v';
        BinaryPrimitives.WriteUInt64BigEndian(token[1..], hash);
        return token;
    }

    // The text is hashed as UTF-16 code units, and a zero ends it.
    private static ulong Mix(ulong hash, string text)
    {
        foreach (char each in text)
            hash = unchecked((hash ^ each) * Prime);
        return unchecked(hash * Prime);
    }
}
