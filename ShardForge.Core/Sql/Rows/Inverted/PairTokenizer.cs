using System.Text;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Hstores;

namespace ShardForge.Sql.Rows.Inverted;

/// <summary>The tokens of an hstore: each key, and each key with its value.</summary>
/// <remarks><code>
/// key   | UTF-8 |          pair   | key | 00 | value |          pair with NULL   | key | 00 | 00 |
/// </code></remarks>
internal sealed class PairTokenizer : IndexTokenizer
{
    public override void AddTokens(SqlValue value, TokenList tokens)
    {
        foreach ((string Key, string? Value) pair in Hstore.Of(value).Pairs)
        {
            tokens.Add(Encoding.UTF8.GetBytes(pair.Key));
            tokens.Add(TokenOf(pair));
        }
    }

    public override bool Serves(string symbol, SqlType column, SqlType argument) => symbol is "@>" or "?" or "?|" or "?&";

    public override TokenQuery QueryOf(TokenColumn column, string symbol, SqlValue argument, EvaluationContext context)
    {
        if (symbol == "@>")
            return TokenQuery.And(Hstore.Of(argument).Pairs.Select(pair => column.Has(TokenOf(pair))));
        SqlValue[] keys = symbol == "?" ? [argument] : argument.Array.Elements;
        TokenQuery[] tokens = [.. keys.Where(static key => !key.IsNull).Select(key => column.Has(Encoding.UTF8.GetBytes(key.Text)))];
        return symbol == "?&" ? TokenQuery.And(tokens) : TokenQuery.Or(tokens);
    }

    private static byte[] TokenOf((string Key, string? Value) pair) => Encoding.UTF8.GetBytes($"{pair.Key}\0{pair.Value ?? "\0"}");
}
