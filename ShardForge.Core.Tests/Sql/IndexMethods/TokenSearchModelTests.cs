using ShardForge.Sql;
using ShardForge.Sql.Rows.Inverted;
using ShardForge.Sql.Types;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.IndexMethods;

/// <summary>Searches of inverted indexes find the same rows as a look at every row does.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class TokenSearchModelTests
{
    [Test]
    public void A_merge_of_nested_queries_finds_exactly_the_rows_from_its_start_on([Values(1, 4, 128)] int blockMin)
    {
        Random random = new(blockMin);
        TokenColumn[] columns = [new(0, SqlTypes.Int4, new ScalarTokenizer()), new(1, SqlTypes.Int4, new ScalarTokenizer())];
        byte[][] tokens = [[], [0], [0, 0], [0, 255], [1], [2], [2, 1], [3], [255], [255, 255]];

        // The keys differ in length, and half of them agree in their first eight bytes.
        byte[][] rows = [.. Enumerable.Range(0, 120)
            .Select(static i => (byte[])[.. new byte[i < 60 ? 9 : 0], (byte)(i + 1), .. new byte[i % 3], 7, 7])];
        (int Column, int Token, int Row)[] entries = [.. from column in Enumerable.Range(0, 2)
                                                         from token in Enumerable.Range(0, tokens.Length)
                                                         from row in Enumerable.Range(0, rows.Length)
                                                         where random.Next(2 + (token * token / 4)) == 0
                                                         select (column, token, row)];
        byte[][] keys = [.. entries.Select(each => (byte[])[9, .. columns[each.Column].Has(tokens[each.Token]).Token, .. rows[each.Row]])];
        Assert.That(keys, Is.Ordered.Using<byte[]>(ByteOrder.Instance));
        for (int round = 0; round < 60; round++)
        {
            (TokenQuery query, int[] matches) = Query(depth: 2);
            int first = random.Next(2) * random.Next(rows.Length);
            PostingMerge merge = new(query, head: [9], rowHeadBytes: 1, first == 0 ? [8] : [8, .. rows[first]], blockMin, default);
            List<byte[]> found = [];
            for (MergeOutcome outcome; (outcome = merge.Step()) != MergeOutcome.End;)
            {
                foreach (PostingList list in outcome == MergeOutcome.Starved ? merge.Starved : [])
                {
                    KeyRange range = list.BeginBlock(merge.Row);
                    foreach (byte[] key in keys.Where(key => range.Contains(key)).TakeWhile(_ => !list.IsFull))
                        list.Add(key, []);
                    list.EndBlock();
                }

                if (outcome != MergeOutcome.Match)
                    continue;
                found.Add(merge.Row.ToArray());
                merge.Pass();
            }

            Assert.That(found, Is.EqualTo(matches.Where(row => row >= first).Distinct().Order().Select(row => rows[row])), $"{round}");
        }

        (TokenQuery Query, int[] Rows) Query(int depth)
        {
            (int column, int low, int high) = (random.Next(2), random.Next(tokens.Length), random.Next(tokens.Length));
            switch (random.Next(depth == 0 ? 5 : 12))
            {
                case 0:
                    return (columns[column].HasPrefix(tokens[low]), Having(token => tokens[token].AsSpan().StartsWith(tokens[low])));
                case 1:
                    (low, high) = (Math.Min(low, high), Math.Max(low, high));
                    return (columns[column].HasBetween(low == 0 ? null : tokens[low], high == 9 ? null : tokens[high]),
                        Having(token => token >= low && token <= high));
                case < 5:
                    return (columns[column].Has(tokens[low]), Having(token => token == low));
                default:
                    (TokenQuery Query, int[] Rows)[] parts = [.. Enumerable.Range(0, random.Next(2, 5)).Select(_ => Query(depth - 1))];
                    int needed = random.Next(parts.Length) + 1;
                    return (TokenQuery.AtLeast(needed, [.. parts.Select(static part => part.Query)]),
                        [.. Enumerable.Range(0, rows.Length).Where(row => parts.Count(part => part.Rows.Contains(row)) >= needed)]);
            }

            int[] Having(Predicate<int> isWanted) =>
                [.. entries.Where(each => each.Column == column && isWanted(each.Token)).Select(static each => each.Row)];
        }
    }

    [Test]
    public void A_text_that_is_built_from_a_regular_expression_has_the_trigrams_of_its_query()
    {
        Random random = new(1);
        TokenColumn column = new(0, SqlTypes.Text, new TrigramTokenizer());
        for (int round = 0; round < 400; round++)
        {
            (string pattern, Func<string> make) = Sequence(depth: 2);
            TokenQuery query = column.Tokenizer.QueryOf(column, "~", Text(pattern), EvaluationContext.Default);
            for (int i = 0; i < 4; i++)
            {
                (string text, TokenList tokens) = ($"zz{make()}zz", new() { Column = column });
                column.Tokenizer.AddTokens(Text(text), tokens);
                HashSet<byte[]> held = new(tokens.Sort().ToArray().Select(number => tokens.TokenAt(number).ToArray()), ByteOrder.Instance);
                Assert.That(Holds(query, held), $"{text} ~ {pattern}");
            }
        }

        (string Pattern, Func<string> Make) Sequence(int depth)
        {
            (string Pattern, Func<string> Make)[] parts = [.. Enumerable.Range(0, random.Next(1, 6)).Select(_ => Part(depth))];
            return (string.Concat(parts.Select(static part => part.Pattern)),
                () => string.Concat(parts.Select(static part => part.Make())));
        }

        (string Pattern, Func<string> Make) Part(int depth)
        {
            int kind = random.Next(depth == 0 ? 5 : 7), min = random.Next(3), max = min + random.Next(3);
            string letters = new(random.GetItems<char>("abcdefghijklmnopqrsTU12 ", kind < 4 ? random.Next(1, 3) : random.Next(2, 14)));
            if (kind < 5)
                return kind < 4 ? (letters, () => letters) : ($"[{letters}]", () => $"{letters[random.Next(letters.Length)]}");
            (string Pattern, Func<string> Make)[] branches = [.. Enumerable.Range(0, random.Next(1, 4)).Select(_ => Sequence(depth - 1))];
            (min, max) = kind == 5 ? (1, 1) : (min, max);
            return ($"({string.Join('|', branches.Select(static each => each.Pattern))}){(kind == 5 ? "" : $"{{{min},{max}}}")}",
                () => string.Concat(Enumerable.Range(0, random.Next(min, max + 1))
                    .Select(_ => branches[random.Next(branches.Length)].Make())));
        }

        static SqlValue Text(string text) => SqlTypes.Text.Format.Parse(text, EvaluationContext.Default);

        static bool Holds(TokenQuery query, HashSet<byte[]> held) => query is TokenGroup group
            ? group.Parts.Count(part => Holds(part, held)) >= group.Needed
            : held.Contains(((OneToken)query).Token);
    }

    [Test, Category("Slow")]
    public async Task Each_similarity_operator_finds_the_rows_at_its_own_threshold()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync("""
            create extension pg_trgm; create table t (id serial primary key, s text); create index on t using gin (s gin_trgm_ops);
            insert into t (s) select substr('abcdefghi', i, n) from generate_series(1, 3) i, generate_series(1, 9) n;
            set enable_seqscan = off
            """);
        foreach ((string symbol, string setting) in ((string, string)[])[("%", ""), ("%>", "word_"), ("%>>", "strict_word_")])
        {
            foreach (string threshold in (string[])["0.1", "0.25", "0.3", "0.5", "0.7", "1"])
            {
                await session.RunAsync($"set pg_trgm.{setting}similarity_threshold = {threshold}");
                await CompareAsync(session, $"s {symbol} 'abcdefghi'", $"s {symbol} 'abc'");
            }
        }
    }

    [Test]
    public async Task Keys_pairs_and_nulls_of_an_hstore_are_told_apart_also_beyond_the_length_of_a_token()
    {
        string wide = new('w', TokenColumn.BytesMax);
        string[] values =
            ["", "a=>NULL", "a=>\"\"", "a=>b", "ab=>\"\"", "b=>a, a=>b", "\"\"=>a", $"{wide}1=>a", $"a=>{wide}1", $"a=>{wide}2"];
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync($"""
            create extension hstore; create table t (id serial primary key, h hstore); create index on t using gin (h);
            insert into t (h) values (null), ('{string.Join("'), ('", values)}'); set enable_seqscan = off
            """);
        await CompareAsync(session, [.. values.Reverse().Select(static value => $"h @> '{value}'::hstore")]);
        await CompareAsync(session, [.. ((string[])["a", "b", "ab", "", wide, wide + 1]).Select(static key => $"h ? '{key}'")]);
        foreach (string symbol in (string[])["?|", "?&"])
            await CompareAsync(session, [.. ((string[])["a,b", "b,NULL", "NULL", ""]).Select(keys => $"h {symbol} '{{{keys}}}'::text[]")]);
    }

    [Test]
    public async Task Entries_follow_an_update_of_only_the_positions_the_predicate_or_the_key()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection session = await node.OpenAsync("""
            create table t (id int primary key, v tsvector, shown bool); create index on t using gin (v) where shown;
            insert into t values (1, 'a:1 b:2', true), (2, 'a:2 b:1', true), (3, 'a:1A b:2 c:3', false); set enable_seqscan = off
            """);
        foreach (string change in (string[])["v = 'a:1A b:2' where id = 2", "shown = id <> 1", "id = id + 10", "v = strip(v)", "v = 'a'"])
        {
            await session.RunAsync($"update t set {change}");
            await CompareAsync(session, "shown and v @@ 'a <-> b'", "shown and v @@ 'a:A'", "shown and v @@ 'b | c'");
        }

        Assert.That((await node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    /// <summary>Compares searches with scans. The first search must use the index.</summary>
    private static async Task CompareAsync(ShardForgeConnection session, params string[] conditions)
    {
        Assert.That(await session.RunAsync($"explain select id from t where {conditions[0]}"), Does.Contain("Inverted"), conditions[0]);
        foreach (string condition in conditions)
        {
            string all = await session.RunAsync($"select count(*) filter (where {condition}), sum(id) filter (where {condition}) from t");
            Assert.That(await session.RunAsync($"select count(*), sum(id) from t where {condition}"), Is.EqualTo(all), condition);
        }
    }
}
