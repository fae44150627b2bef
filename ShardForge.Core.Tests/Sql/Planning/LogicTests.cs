using System.Data.Common;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>Runs sqllogictest files: a small one of our own, and all <c>*.test</c> under <c>SHARDFORGE_SQLLOGICTEST</c>.</summary>
/// <remarks>The corpus was written for SQLite, so one of its records may fail here if it fails on a real PostgreSQL, too.</remarks>
public sealed class LogicTests
{
    private static readonly string s_own = Path.Combine(AppContext.BaseDirectory, "Sql", "Planning", "Logic.txt");

    private static IEnumerable<TestCaseData> Files() => (Environment.GetEnvironmentVariable("SHARDFORGE_SQLLOGICTEST") is { } corpus
        ? Directory.GetFiles(corpus, "*.test", SearchOption.AllDirectories) : [])
        .Append(s_own).Select(static path => new TestCaseData(path).SetArgDisplayNames(Path.GetFileName(path)));

    [TestCaseSource(nameof(Files))]
    public async Task Every_sqllogictest_record_that_passes_on_PostgreSQL_passes(string path)
    {
        LogicRecord[] records = [.. LogicRecord.Read(path)];
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using DbConnection connection = await node.Sql.OpenConnectionAsync();
        Dictionary<int, string> failed = await RunAsync(connection, records);
        int passedCount = records.Length - failed.Count;
        using PostgresServer? postgres = failed.Count > 0 && path != s_own ? PostgresServer.TryStart() : null;
        if (postgres is not null)
        {
            await using DbConnection theirs = postgres.Connect();
            foreach (int number in (await RunAsync(theirs, records)).Keys)
                failed.Remove(number);
        }

        TestContext.Out.WriteLine($"{Path.GetFileName(path)}: {passedCount} of {records.Length} pass, {failed.Count} fail only here");
        Assert.That(failed.Values, Is.Empty);
    }

    private static async Task<Dictionary<int, string>> RunAsync(DbConnection connection, LogicRecord[] records)
    {
        Dictionary<int, string> failed = [];
        foreach ((int number, LogicRecord record) in records.Index())
        {
            Outcome outcome = await Outcome.OfAsync(connection, record.Sql);
            if (!record.IsMetBy(outcome))
                failed[number] = $"{record.Sql}\n{outcome} {outcome.Error?.Message}";
        }

        return failed;
    }
}
