using System.Data.Common;
using System.Globalization;
using System.Numerics;
using Npgsql;
using NpgsqlTypes;
using ShardForge.Tests.Sql.Execution;
using ShardForge.Tests.Sql.Planning;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Types;

/// <summary>The statements of <see cref="ValueGenerator"/> give the same rows, digits and SQLSTATEs as on a real PostgreSQL.</summary>
/// <remarks><c>SHARDFORGE_SEED</c> and <c>SHARDFORGE_STATEMENTS</c> repeat a run, or make a long one.</remarks>
[Category("Seeded")]
[Spread]
public sealed class GeneratedValueTests
{
    private const int DifferencesMax = 200;

    [Test]
    public async Task Generated_expressions_match_PostgreSQL()
    {
        using PostgresServer? postgres = PostgresServer.TryStart();
        if (postgres is null)
            Assert.Ignore("There is no PostgreSQL on this machine (Debian: the package postgresql).");
        (int seed, int count) = (Read("SHARDFORGE_SEED", 1), Read("SHARDFORGE_STATEMENTS", 600));
        await using WireNode node = await WireNode.OpenAsync();
        await using NpgsqlConnection theirs = postgres!.Connect();
        await using DbConnection local = await node.Cluster.Sql.OpenConnectionAsync(), remote = await node.Clients.OpenConnectionAsync();
        ValueGenerator generator = new(seed, theirs.PostgreSqlVersion.Major);
        string setup = generator.CreateSetup();
        Assert.That((await Outcome.OfAsync(theirs, setup)).Error, Is.Null);
        Assert.That((await Outcome.OfAsync(local, setup)).Error, Is.Null);

        List<string> differences = [];
        for (int done = 0; done < count && differences.Count < DifferencesMax; done++)
        {
            (string statement, string? parameter) = generator.Next();
            Task<string[]> asking = AskAsync(theirs, statement, parameter);
            (string[] actual, string[] expected) = (await AskAsync(done % 4 == 0 ? remote : local, statement, parameter), await asking);
            if (!actual.SequenceEqual(expected) && !DifferInRounding(statement, actual, expected))
            {
                int at = actual.Zip(expected).TakeWhile(static pair => pair.First == pair.Second).Count();
                differences.Add($"{statement} {parameter}\n  PostgreSQL: {expected.ElementAtOrDefault(at)}\n"
                    + $"  here:       {actual.ElementAtOrDefault(at)}");
            }
        }

        Assert.That(differences, Has.Count.Zero, $"SHARDFORGE_SEED={seed}\n{string.Join('\n', differences)}");
    }

    // PostgreSQL computes a power with a few guard digits, so its last digit can be one off: it rounds (1 + 1e-20) ^ 1.5 down.
    private static bool DifferInRounding(string statement, string[] actual, string[] expected) =>
        (statement.Contains("power(", StringComparison.Ordinal) || statement.Contains('^', StringComparison.Ordinal))
        && (actual, expected) is ([var ours], [var theirs]) && ours.Length == theirs.Length
        && BigInteger.TryParse(ours.Replace(".", ""), CultureInfo.InvariantCulture, out BigInteger left)
        && BigInteger.TryParse(theirs.Replace(".", ""), CultureInfo.InvariantCulture, out BigInteger right)
        && BigInteger.Abs(left - right).IsOne;

    private static async Task<string[]> AskAsync(DbConnection connection, string statement, string? parameter)
    {
        object[]? values = parameter is null ? null : connection is NpgsqlConnection
            ? [new NpgsqlParameter { Value = parameter, NpgsqlDbType = NpgsqlDbType.Unknown }] : [parameter];
        Outcome? outcome = null;
        foreach (string part in statement.Split("; "))
            outcome = await Outcome.OfAsync(connection, part, values);
        return outcome!.Error is not null ? [outcome.Header] : outcome.ToString().Split('\n')[1..];
    }

    private static int Read(string name, int otherwise) =>
        int.TryParse(Environment.GetEnvironmentVariable(name), out int value) ? value : otherwise;
}
