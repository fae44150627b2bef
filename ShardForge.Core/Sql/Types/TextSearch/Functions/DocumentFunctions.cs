using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.TextSearch.Analysis;
using ShardForge.Sql.Types.TextSearch.Headlines;

namespace ShardForge.Sql.Types.TextSearch.Functions;

/// <summary>The functions that parse a text with a configuration, such as <c>to_tsvector</c>, and those that show how they do it.</summary>
internal static class DocumentFunctions
{
    private delegate SqlValue Body(Lexizer[][] chains, ReadOnlySpan<SqlValue> arguments, EvaluationContext context);

    public static void AddTo(FunctionCatalog table)
    {
        VectorFunctions.AddTo(table);
        QueryFunctions.AddTo(table);
        Add(table, "to_tsvector(text) tsvector", static (chains, arguments, context) => ToVector(chains, [arguments[0].Text], context));
        Add(table, "ts_headline(text, tsquery, text?) text",
            static (chains, arguments, context) => SqlValue.From(CreateHighlighter(chains, arguments, context)(arguments[0].Text)));
        foreach (string json in (string[])["json", "jsonb"])
        {
            Add(table, $"to_tsvector({json}) tsvector",
                static (chains, arguments, context) => ToVector(chains, JsonTexts.Find(arguments[0], JsonTokens.String), context));
            Add(table, $"{json}_to_tsvector({json}, jsonb) tsvector", static (chains, arguments, context) =>
                ToVector(chains, JsonTexts.Find(arguments[0], JsonTexts.ParseFilter(arguments[1].Json)), context));
            Add(table, $"ts_headline({json}, tsquery, text?) {json}",
                static (chains, arguments, context) => JsonTexts.Replace(arguments[0], CreateHighlighter(chains, arguments, context)));
        }

        foreach ((string prefix, QuerySyntax syntax) in new[]
        {
            ("", QuerySyntax.Operators), ("plain", QuerySyntax.Plain), ("phrase", QuerySyntax.Phrase),
            ("websearch_", QuerySyntax.WebSearch),
        })
        {
            Add(table, $"{prefix}to_tsquery(text) tsquery",
                (chains, arguments, context) => QueryMaker.Make(chains, syntax, arguments[0].Text, context));
        }

        table.AddWithOperator("@@", "ts_match_tq(text, tsquery) bool", static (arguments, context) =>
            QueryFunctions.Match(ToVector(DefaultChains(context), [arguments[0].Text], context), arguments[1]), Volatility.Stable);
        table.AddWithOperator("@@", "ts_match_tt(text, text) bool", static (arguments, context) =>
            QueryFunctions.Match(ToVector(DefaultChains(context), [arguments[0].Text], context),
                QueryMaker.Make(DefaultChains(context), QuerySyntax.Plain, arguments[1].Text, context)), Volatility.Stable);
        table.Add("get_current_ts_config() regconfig", static (_, context) => Cell.Number(DefaultOid(context)), Volatility.Stable);
        AddDebugging(table);
    }

    /// <summary>Registers a function twice: with a configuration as its first argument, and with the session's default.</summary>
    private static void Add(FunctionCatalog table, string signature, Body body)
    {
        table.Add(signature.Replace("(", "(regconfig, ", StringComparison.Ordinal),
            (arguments, context) => body(context.TextSearch.GetChains((uint)arguments[0].Integer), arguments[1..], context));
        table.Add(signature, (arguments, context) => body(DefaultChains(context), arguments, context), Volatility.Stable);
    }

    private static uint DefaultOid(EvaluationContext context) => context.TextSearch.GetDefault(context).Oid;

    private static Lexizer[][] DefaultChains(EvaluationContext context) => context.TextSearch.GetChains(DefaultOid(context));

    /// <summary>Makes one vector of several texts. Those of a JSON value have a gap between them.</summary>
    public static SqlValue ToVector(Lexizer[][] chains, IEnumerable<string> texts, EvaluationContext context, bool leavesGaps = true)
    {
        TsVectorBuilder vector = TsVectorBuilder.Rent();
        WordReader words = new(chains, context);
        foreach (string text in texts)
        {
            if (words.AddTo(vector, text) && leavesGaps)
                words.SkipPosition();
        }

        // PostgreSQL keeps one position fewer here than a tsvector can have.
        return vector.Build(TsVector.PositionsMax - 1);
    }

    private static Func<string, string> CreateHighlighter(Lexizer[][] chains, ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        (TsQuery query, HeadlineOptions options) =
            (TsQuery.Of(arguments[1]), HeadlineOptions.Parse(arguments.Length > 2 ? arguments[2].Text : ""));
        return text => Headline.Create(new WordReader(chains, context), text, query, options);
    }

    private static void AddDebugging(FunctionCatalog table)
    {
        table.Add("ts_lexize(regdictionary, text) text[]",
            static (arguments, context) => Lexize(context.TextSearch.GetLexizer((uint)arguments[0].Integer), arguments[1].Text));
        foreach (string parser in (string[])["parser_oid oid", "parser_name text"])
        {
            table.AddRows($"ts_token_type({parser}) record", static _ => static (arguments, _) =>
                RequireParser(arguments[0], TokenTypes.All).Select(static type =>
                    new[] { Cell.Number((int)type), Cell.Text(TokenTypes.AliasOf(type)), Cell.Text(TokenTypes.Describe(type)) }),
                ("tokid", SqlTypes.Int4), ("alias", SqlTypes.Text), ("description", SqlTypes.Text));
            table.AddRows($"ts_parse({parser}, txt text) record", static _ => static (arguments, _) =>
                RequireParser(arguments[0], Tokenize(arguments[1].Text))
                    .Select(static token => new[] { Cell.Number((int)token.Type), Cell.Text(token.Text) }),
                ("tokid", SqlTypes.Int4), ("token", SqlTypes.Text));
        }

        foreach (string parameters in (string[])["config regconfig, document text", "document text"])
        {
            table.AddRows($"ts_debug({parameters}) record", static _ => static (arguments, context) =>
                Debug(arguments.Length > 1 ? (uint)arguments[0].Integer : DefaultOid(context), arguments[^1].Text, context.TextSearch),
                ("alias", SqlTypes.Text), ("description", SqlTypes.Text), ("token", SqlTypes.Text),
                ("dictionaries", SqlTypes.RegDictionary.Array), ("dictionary", SqlTypes.RegDictionary), ("lexemes", SqlTypes.Text.Array));
        }
    }

    private static T RequireParser<T>(SqlValue parser, T rows) =>
        (parser.Reference is string name ? Identifiers.Split(name) is ["default"] or ["pg_catalog", "default"]
            : parser.Integer == TextSearchCatalog.ParserOid) ? rows
        : throw new SqlException(SqlState.UndefinedObject,
            $"text search parser \"{parser.Reference as string ?? $"{parser.Integer}"}\" does not exist");

    private static IEnumerable<(TokenType Type, string Text)> Tokenize(string text)
    {
        for (Tokenizer tokens = new(text); tokens.MoveNext();)
            yield return (tokens.Type, tokens.Token.ToString());
    }

    private static SqlValue Lexize(Lexizer dictionary, string token)
    {
        WordBuffer lexeme = new();
        Verdict verdict = dictionary.Lexize(token, lexeme);
        return verdict == Verdict.Unknown ? SqlValue.Null
            : Cell.Array(SqlTypes.Text, verdict == Verdict.StopWord ? [] : [SqlValue.From(lexeme.ToString())]);
    }

    private static IEnumerable<SqlValue[]> Debug(uint configuration, string text, TextSearchCatalog catalog)
    {
        foreach ((TokenType type, string token) in Tokenize(text))
        {
            SqlValue[] chain = [.. catalog.Get<TextSearchConfiguration>(configuration).Mappings.GetValueOrDefault(type, [])
                .Select(static oid => Cell.Number(oid))];
            (SqlValue dictionary, SqlValue lexemes) =
                chain.Select(oid => (oid, Lexemes: Lexize(catalog.GetLexizer((uint)oid.Integer), token)))
                .FirstOrDefault(static each => !each.Lexemes.IsNull, (chain.FirstOrDefault(), Lexemes: SqlValue.Null));
            yield return
            [
                Cell.Text(TokenTypes.AliasOf(type)), Cell.Text(TokenTypes.Describe(type)), Cell.Text(token),
                Cell.Array(SqlTypes.RegDictionary, chain), dictionary, lexemes,
            ];
        }
    }
}
