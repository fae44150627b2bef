using System.Text.RegularExpressions;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Schemas;

/// <summary>Finds stored text search vectors that the target would compute in another way, from a sample of the source's words.</summary>
/// <remarks>
/// PostgreSQL 18 stems "added" as <c>add</c>, and version 16 as <c>ad</c>. The target computes generated columns and indexes itself, but a
/// vector that a trigger or the application has stored keeps <c>add</c>, and a search there no longer finds it. A vector does not name its
/// configuration, so those that triggers, functions and columns name are tried, and the one that fits the stored lexemes best.
/// </remarks>
internal sealed partial class Stems
{
    private const int RowsMax = 10_000, OtherRowsMax = 1_000, OtherTablesMax = 30, CharactersMax = 4_000;
    private const int WordsMax = 100_000, FittedWordsMax = 2_000, ExamplesMax = 3;

    private readonly HashSet<string> _words = [], _lexemes = [], _named = [];

    /// <summary>Returns a sentence for each configuration that differs.</summary>
    /// <param name="source">The source.</param>
    /// <param name="target">The target, in an open transaction.</param>
    /// <param name="schema">The source's schema.</param>
    public static async Task<List<(string Configuration, string Text)>> FindAsync(Link source, Link target, DatabaseSchema schema)
    {
        HashSet<uint> types = [.. (await source.ListAsync("""
            select unnest(array[oid, typarray]) from pg_type
            where case when typbasetype = 0 then oid else typbasetype end in ('tsvector'::regtype, 'tsquery'::regtype)
            """)).Select(static id => uint.Parse(id))];
        ILookup<bool, Relation> tables = schema.WithRows.ToLookup(table => table.Carried.Any(column => types.Contains(column.TypeId)));
        Stems sample = new();
        foreach (Relation table in tables[true])
            await sample.AddAsync(source, table, types, RowsMax);
        if (sample._lexemes.Count == 0)
            return [];

        // A vector may be made of other tables' texts.
        foreach (Relation table in tables[false].OrderByDescending(static table => table.RowsExpected).Take(OtherTablesMax))
            await sample.AddAsync(source, table, types, OtherRowsMax);
        string columns = string.Join(", ", tables[true].SelectMany(table => table.Carried.Where(column => types.Contains(column.TypeId))
            .Select(column => $"{table.Name}.{column.Name}")));
        List<(string, string)> found = [];
        foreach (string configuration in await sample.ChooseConfigurationsAsync(source))
        {
            if (await sample.CompareAsync(source, target, configuration) is { } difference)
            {
                found.Add((configuration, $"Searches of {columns} would miss rows, because the text search configuration {configuration} "
                    + $"{difference}. Make the column a generated one, or compute it again after the finish."));
            }
        }

        return found;
    }

    private static IEnumerable<string> LexemesOf(string? vector) => Lexeme().Matches(vector ?? "").Select(static match => match.Value);

    private static Task<List<string>> StemAsync(Link link, string configuration, string[] words) => link.ListAsync(
        $"select strip(to_tsvector({Link.Literal(configuration)}::regconfig, word))::text "
        + "from unnest($1) with ordinality as words (word, place) order by place", (object)words);

    /// <returns>Null if the source lists a configuration that it cannot use.</returns>
    private static async Task<List<string>?> TryStemAsync(Link source, string configuration, string[] words)
    {
        try
        {
            return await StemAsync(source, configuration, words);
        }
        catch (ServerException refusal) when (!refusal.IsTransient)
        {
            return null;
        }
    }

    [GeneratedRegex("'([^']|'')+'", RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 10_000)]
    private static partial Regex Lexeme();

    [GeneratedRegex(@"\p{L}[\p{L}\p{M}]{1,63}", RegexOptions.None, matchTimeoutMilliseconds: 10_000)]
    private static partial Regex Word();

    [GeneratedRegex(@"text|char|json|xml|regconfig|\.", RegexOptions.None, matchTimeoutMilliseconds: 10_000)]
    private static partial Regex TypeWithWords();

    private async Task AddAsync(Link source, Relation table, HashSet<uint> types, int rowsMax)
    {
        Column[] columns = Array.FindAll(table.Carried, column => types.Contains(column.TypeId) || TypeWithWords().IsMatch(column.Type));
        if (columns.Length == 0)
            return;
        string list = string.Join(", ", columns.Select(static column => $"left({column.Sql}::text, {CharactersMax})"));
        foreach (string?[] row in await source.QueryAsync($"select {list} from {table.Only} limit {rowsMax}"))
        {
            foreach ((Column column, string? text) in columns.Zip(row))
            {
                if (types.Contains(column.TypeId))
                    _lexemes.UnionWith(LexemesOf(text));
                else if (column.Type == "regconfig")
                    _named.Add(text ?? "");
                else if (_words.Count < WordsMax)
                    _words.UnionWith(Word().Matches(text ?? "").Select(static match => match.Value));
            }
        }
    }

    private async Task<List<string>> ChooseConfigurationsAsync(Link source)
    {
        List<string> chosen = [];
        (string? Name, int Score) best = (null, int.MinValue);
        string[] words = [.. _words.Take(FittedWordsMax)];
        string code = string.Join('\n', await source.ListAsync($"""
            select pg_get_triggerdef(oid) from pg_trigger where not tgisinternal
            union all select prosrc from pg_proc p join pg_namespace n on n.oid = pronamespace
            where {DatabaseSchema.IsOfUser} and prosrc ilike '%to_tsvector%'
            """));
        foreach (string?[] row in await source.QueryAsync("""
            select c.oid::regconfig, cfgname from pg_ts_config c
            order by c.oid <> current_setting('default_text_search_config')::regconfig::oid, c.oid
            """))
        {
            if (await TryStemAsync(source, row[0]!, words) is not { } vectors)
                continue;
            if (_named.Contains(row[0]!) || code.Contains($"'{row[1]}'", StringComparison.Ordinal)
                || code.Contains($".{row[1]}'", StringComparison.Ordinal))
            {
                chosen.Add(row[0]!);
            }

            // Vectors that were written by hand fit no configuration, except for single letters by chance.
            string[] lexemes = [.. vectors.SelectMany(LexemesOf)];
            int score = lexemes.Sum(lexeme => _lexemes.Contains(lexeme) ? 1 : -1);
            if (score > best.Score && Array.Exists(lexemes, lexeme => lexeme.Length > "'a'".Length && _lexemes.Contains(lexeme)))
                best = (row[0], score);
        }

        return best.Name is null || chosen.Contains(best.Name) ? chosen : [.. chosen, best.Name];
    }

    private async Task<string?> CompareAsync(Link source, Link target, string configuration)
    {
        string[] words = [.. _words];
        List<string> ours = await StemAsync(source, configuration, words), theirs = [];
        if (await target.TryAsync(async () => theirs = await StemAsync(target, configuration, words)) is { } refusal)
            return $"fails at the target ({refusal.Reason})";

        // A word that only the source ignores is missing from its vectors.
        int[] different = [.. Enumerable.Range(0, words.Length)
            .Where(at => ours[at] != theirs[at] && LexemesOf(ours[at]).All(_lexemes.Contains))];
        string examples = string.Join("; ", different.Take(ExamplesMax)
            .Select(at => $"\"{words[at]}\" is {Show(ours[at])}, but {Show(theirs[at])} at the target"));
        return different.Length == 0 ? null : $"stems {different.Length:N0} of {words.Length:N0} sampled words differently ({examples})";

        static string Show(string vector) => vector.Length == 0 ? "ignored" : vector;
    }
}
