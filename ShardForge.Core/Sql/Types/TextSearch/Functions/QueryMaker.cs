using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.TextSearch.Analysis;

namespace ShardForge.Sql.Types.TextSearch.Functions;

/// <summary>
/// How the text of a query is read: by <c>to_tsquery</c>, <c>plainto_</c>, <c>phraseto_</c> or <c>websearch_to_tsquery</c>.
/// </summary>
internal enum QuerySyntax
{
    Operators,
    Plain,
    Phrase,
    WebSearch,
}

/// <summary>Makes a query from a text, whose words are normalized by a configuration.</summary>
internal static class QueryMaker
{
    private const int RememberedLengthMax = 2_048;

    // "tsv @@ to_tsquery($1)" is evaluated for each row. A statement rarely has more queries than this has slots.
    [ThreadStatic]
    private static Remembered?[]? s_recent;

    private sealed record Remembered(Lexizer[][] Chains, QuerySyntax Syntax, string Text, SqlValue Query);

    public static SqlValue Make(Lexizer[][] chains, QuerySyntax syntax, string text, EvaluationContext context)
    {
        SqlValue query = Recall(chains, syntax, text) ?? Remember(new(chains, syntax, text, Parse(chains, syntax, text, context)));
        if (TsQuery.Of(query).Root is null)
        {
            // Constant folding has no session to tell, and passes a cancelled token, so this leaves the call to the execution.
            context.GetCancellation().ThrowIfCancellationRequested();
            context.Host?.NoticeOnce(SqlState.Success, string.IsNullOrWhiteSpace(text)
                ? $"text-search query doesn't contain lexemes: \"{text}\""
                : "text-search query contains only stop words or doesn't contain lexemes, ignored");
        }

        return query;
    }

    private static SqlValue? Recall(Lexizer[][] chains, QuerySyntax syntax, string text)
    {
        foreach (Remembered? each in s_recent ??= new Remembered[4])
        {
            if (each?.Chains == chains && each.Syntax == syntax && each.Text == text)
                return each.Query;
        }

        return null;
    }

    private static SqlValue Remember(Remembered made)
    {
        if (made.Text.Length <= RememberedLengthMax)
        {
            Array.Copy(s_recent!, 0, s_recent!, 1, s_recent!.Length - 1);
            s_recent[0] = made;
        }

        return made.Query;
    }

    private static SqlValue Parse(Lexizer[][] chains, QuerySyntax syntax, string text, EvaluationContext context)
    {
        WordReader words = new(chains, context);
        return TsQuery.ToValue(syntax switch
        {
            QuerySyntax.Operators => new TsQueryParser(text, MakeOperand).Parse(),
            QuerySyntax.WebSearch => new TsQueryParser(text, MakeOperand).ParseWebSearch(),
            _ => MakeOperand(text, weights: 0, isPrefix: false),
        });

        TsNode? MakeOperand(string part, byte weights, bool isPrefix)
        {
            (TsNode? all, int previous) = (null, 0);
            for (words.Open(part); words.MoveNext();)
            {
                if (words.Lexeme.IsEmpty)
                    continue;
                TsOperand next = new(Texts.ToUtf8(LexemeText.CheckLength(words.Lexeme.ToString())), weights, isPrefix);
                all = syntax == QuerySyntax.Plain ? TsBinary.Join(TsOperator.And, all, next)
                    : TsBinary.Join(TsOperator.Phrase, all, next, Math.Min(words.Position - previous, TsQuery.DistanceMax));
                previous = words.Position;
            }

            return all;
        }
    }
}
