using System.Text.RegularExpressions;
using ShardForge.Sql;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Robustness;

/// <summary>Mutated statements end with a result or an SQLSTATE: never with XX000, another exception, a crash or a hang.</summary>
/// <remarks>See <see cref="FuzzRun"/> for other seeds and longer runs.</remarks>
[Category("Seeded")]
[Spread]
public sealed partial class SqlFuzzTests
{
    private static readonly string[] s_folders = ["Definitions", "Execution", "Language", "Objects", "Planning", "SystemCatalog", "Types"];

    private static readonly string[] s_fragments =
    [
        "null", "default", "*", "()", "(select 1)", "(select)", "row()", "array[]", "$1", "count(*)", "sum(1) over ()", "random()",
        "generate_series(1, 2)", "unnest(array[1])", "distinct", "not", "lateral", "::text", "::int", "::numeric", "::jsonb", "::int[]",
        "[1]", "[:]", ".*", "collate \"C\"", "order by 1", "group by 1", "limit 0", "for update", "returning *", "union select",
    ];

    /// <summary>The statements of the golden files are the corpus. A file runs in its order, so that the mutants of a statement meet the
    /// tables, types and functions that it is about.</summary>
    [Category("Slow")]
    [Test]
    public async Task Mutants_of_the_golden_statements_end_with_an_SQLSTATE()
    {
        FuzzRun run = new(statements: 2_000);
        string[][] scripts = [.. s_folders.SelectMany(static folder =>
            Directory.GetFiles(Path.Combine(AppContext.BaseDirectory, "Sql", folder), "*.txt")).Order(StringComparer.Ordinal).Select(Read)];
        string[] corpus = [.. scripts.SelectMany(static script => script)];
        run.Random.Shuffle(scripts);
        int mutantsEach = 2 + (run.Count / corpus.Length), left = run.Count;
        foreach (string[] script in scripts.TakeWhile(_ => left > 0))
        {
            await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 2 });
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            foreach (string statement in script.TakeWhile(_ => left > 0))
            {
                for (int i = 0; i < mutantsEach; i++, left--)
                {
                    string mutant = statement;
                    do
                        mutant = Mutate(Split(mutant), Split(run.Pick(run.Random.Next(2) == 0 ? script : corpus)), run);
                    while (run.Random.Next(4) == 0);
                    await connection.AskAsync("begin; set local statement_timeout = '1s'");
                    await run.TryAsync(connection, mutant);
                    await connection.AskAsync("rollback");
                }

                await run.TryAsync(connection, statement);
                await connection.AskAsync("rollback");
            }
        }

        run.AssertNoFaults();
        Assert.That(run.SucceededCount, Is.GreaterThan(run.Count / 5));
    }

    [Category("Slow")]
    [Test]
    public async Task Functions_operators_and_casts_of_boundary_values_end_with_an_SQLSTATE()
    {
        FuzzRun run = new(statements: 4_000);
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
        string[] signatures = ((string)(await connection.AskAsync("""
            select string_agg(proname || ':' || oidvectortypes(proargtypes), '|' order by oid) from pg_proc
            where pronargs > 0 and proname !~ 'sleep|advisory|backend|set_config'
            """))!).Split('|');
        string[] operators = "+ - * / % ^ || < = @> <@ && & | # << >> -> ->> #> #- ? ?| ~ ~* ~~ @? @@ -|-".Split(' ');
        await connection.AskAsync("set statement_timeout = '1s'");
        for (int i = 0; i < run.Count; i++)
        {
            string[] call = run.Pick(signatures).Split(':');
            string type = run.Pick(BoundaryValues.Types), other = run.Random.Next(2) == 0 ? type : run.Pick(BoundaryValues.Types);
            string value = run.Random.Next(8) switch
            {
                0 => $"{BoundaryValues.Of(type, run)}::{other}",
                1 or 2 => $"{BoundaryValues.Of(type, run)} {run.Pick(operators)} {BoundaryValues.Of(other, run)}",
                _ => $"\"{call[0]}\"({string.Join(", ", call[1].Split(", ").Select(each => BoundaryValues.Of(each, run, type)))})",
            };
            await run.TryAsync(connection, $"select ({value})::text limit 10");
        }

        run.AssertNoFaults();
        Assert.That(run.SucceededCount, Is.GreaterThan(run.Count / 5));
    }

    /// <summary>Without the statements that end transactions, wait, or change the time limit.</summary>
    private static string[] Read(string path) =>
    [
        .. File.ReadAllText(path).Split("\n\n").Select(static part => part.Split("\n----")[0].Trim())
            .Where(static text => text.Length is > 0 and < 2_000 && !Excluded().IsMatch(text)),
    ];

    private static string[] Split(string text) => [.. Token().Matches(text + " x").Select(static token => token.Value + " ").SkipLast(1)];

    /// <summary>Most mutations keep the syntax, so that the mutant reaches the binder and the executor.</summary>
    private static string Mutate(string[] tokens, string[] other, FuzzRun run)
    {
        if (tokens.Length == 0 || other.Length == 0)
            return "select";
        int first = run.Random.Next(tokens.Length), end = Math.Min(tokens.Length, first + run.Random.Next(1, 4));
        int literal = run.Pick([first, .. Enumerable.Range(0, tokens.Length).Where(i => KindOf(tokens[i]) is '0' or '\'')]);
        IEnumerable<string> foreign = other.Skip(run.Random.Next(other.Length));
        string[] alike = [.. tokens.Concat(other).Where(token => KindOf(token) == KindOf(tokens[first]))];
        string[] mutant = run.Random.Next(14) switch
        {
            0 => tokens[..end],
            1 => [.. tokens[..first], .. tokens[end..]],
            2 => [.. tokens[..end], .. tokens[first..]],
            3 => [.. tokens[..first], .. foreign],
            4 => [.. tokens[..first], .. foreign.Take(end - first), .. tokens[end..]],
            5 => [.. tokens[..end], run.Pick(s_fragments), .. tokens[end..]],
            6 => With(first, run.Pick(s_fragments)),
            7 => With(literal, run.Pick(s_fragments)),
            8 => With(literal, BoundaryValues.Of(run.Pick(BoundaryValues.Types), run)),
            9 or 10 => With(literal, KindOf(tokens[literal]) == '\''
                ? BoundaryValues.Quote(run.Damage(tokens[literal][1..^2])) : run.Pick(BoundaryValues.Integers)),
            _ => With(first, run.Pick(alike)),
        };
        return " " + string.Join(' ', mutant);

        string[] With(int at, string token) => [.. tokens[..at], token, .. tokens[(at + 1)..]];
    }

    private static char KindOf(string token) => token[0] == '\'' && token.Length > 2 ? '\''
        : char.IsDigit(token[0]) ? '0' : char.IsLetter(token[0]) ? 'a' : '+';

    [GeneratedRegex(@"^(?:#|begin|start|commit|end|rollback|abort|discard)|timeout|sleep|backend", RegexOptions.IgnoreCase)]
    private static partial Regex Excluded();

    [GeneratedRegex(@"'(?:[^']|'')*'|""[^""]*""|\d+\.\d+|\$\w*\$|\$?\w+|::|:=|\.\.|[-+*/<>=~!@#%^&|?]+|\S")]
    private static partial Regex Token();
}
