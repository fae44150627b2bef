using System.Buffers;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>The working part of an operator class: divides values into tokens, and turns conditions into queries for tokens.</summary>
/// <remarks>The tokens of a value are stored and must never change. A NULL has none, because all indexed operators are strict.</remarks>
internal abstract class IndexTokenizer
{
    public static IndexTokenizer Of(TokenScheme kind) => kind switch
    {
        TokenScheme.Scalar => new ScalarTokenizer(),
        TokenScheme.Array => new ArrayTokenizer(),
        TokenScheme.Jsonb or TokenScheme.JsonbPaths => new JsonTokenizer(hasKeys: kind == TokenScheme.Jsonb),
        TokenScheme.Trigrams => new TrigramTokenizer(),
        TokenScheme.Lexemes => new LexemeTokenizer(),
        TokenScheme.Pairs => new PairTokenizer(),
        TokenScheme.Interval => new IntervalTokenizer(),
        _ => new NoTokenizer(),
    };

    public abstract void AddTokens(SqlValue value, TokenList tokens);

    /// <summary>Whether <see cref="QueryOf"/> knows the condition <c>column symbol argument</c>.</summary>
    public abstract bool Serves(string symbol, SqlType column, SqlType argument);

    /// <summary>Returns the query for <c>column symbol argument</c>. The argument is not NULL.</summary>
    public abstract TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context);

    /// <summary>Returns a value's key encoding, which is valid until the buffer is used again.</summary>
    protected static ReadOnlySpan<byte> KeyOf(SqlType type, SqlValue value, ArrayBufferWriter<byte> buffer)
    {
        buffer.ResetWrittenCount();
        KeyEncoding.Append(buffer, KeyColumn.Ascending(type), value);
        return buffer.WrittenSpan;
    }

    /// <summary>For an operator class whose operators are answered from the rows.</summary>
    private sealed class NoTokenizer : IndexTokenizer
    {
        public override void AddTokens(SqlValue value, TokenList tokens)
        {
        }

        public override bool Serves(string symbol, SqlType column, SqlType argument) => false;

        public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context) =>
            TokenQuery.All;
    }
}

/// <summary>The value is its only token, as in btree_gin and btree_gist.</summary>
internal sealed class ScalarTokenizer : IndexTokenizer
{
    public override void AddTokens(SqlValue value, TokenList tokens) => tokens.Add(KeyOf(tokens.Column.Type, value, tokens.Scratch));

    public override bool Serves(string symbol, SqlType column, SqlType argument) =>
        symbol is "=" or "<" or "<=" or ">" or ">=" && KeyTypes.HaveSameKeys(column, argument);

    public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context)
    {
        byte[] token = KeyOf(column.Type, argument, new()).ToArray();
        return symbol[0] switch
        {
            '=' => column.Has(token),
            '<' => column.HasBetween(low: null, token),
            _ => column.HasBetween(token, high: null),
        };
    }
}

/// <summary>An array's tokens are its elements. An empty array has the empty token, because every array contains it.</summary>
internal sealed class ArrayTokenizer : IndexTokenizer
{
    public override void AddTokens(SqlValue value, TokenList tokens)
    {
        if (value.Array.AsSpan().IsEmpty)
            tokens.Add([]);
        foreach (SqlValue element in value.Array.AsSpan())
        {
            if (!element.IsNull)
                tokens.Add(KeyOf(tokens.Column.Type.Element!, element, tokens.Scratch));
        }
    }

    public override bool Serves(string symbol, SqlType column, SqlType argument) =>
        symbol is "@>" or "&&" or "<@" or "=" && argument.Element is { } element && KeyTypes.HaveSameKeys(column.Element!, element);

    public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context)
    {
        ArrayBufferWriter<byte> buffer = new();
        SqlValue[] elements = argument.Array.Elements;
        TokenQuery[] tokens =
            [.. elements.Where(static each => !each.IsNull).Select(each => column.Has(KeyOf(column.Type.Element!, each, buffer)))];
        return symbol switch
        {
            "@>" => tokens.Length < elements.Length ? TokenQuery.None : TokenQuery.And(tokens),
            "&&" => TokenQuery.Or(tokens),
            "<@" => TokenQuery.Or([.. tokens, column.Has([])]).Inexact,
            _ => (elements.Length == 0 ? column.Has([]) : TokenQuery.And(tokens)).Inexact,
        };
    }
}
