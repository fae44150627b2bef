using System.Collections.Concurrent;
using ShardForge.Follow;

namespace ShardForge.Tests.Follow;

/// <summary>Gives each test an empty source and an empty target.</summary>
[CancelAfter(300_000)]
public abstract class FollowTest(string source, string target)
{
    private protected Database Source { get; set; } = null!;

    private protected Database Target { get; set; } = null!;

    protected ConcurrentQueue<string> Log { get; } = new();

    protected static CancellationToken Token => TestContext.CurrentContext.CancellationToken;

    [SetUp]
    public async Task CreateDatabasesAsync()
    {
        Log.Clear();
        (Source, Target) = (await Servers.CreateAsync(source), await Servers.CreateAsync(target));
    }

    [TearDown]
    public void PrintLog() => TestContext.Out.WriteLine(string.Join('\n', Log));

    protected Follower Follow(bool isReverse = false, bool overwrite = false, bool accept = false, string[]? recopy = null) => new(new()
    {
        Source = (isReverse ? Target : Source).Address,
        Target = (isReverse ? Source : Target).ConnectionString,
        PgDump = Servers.PgDump,
        Overwrite = overwrite,
        AcceptDifferences = accept,
        Recopy = recopy ?? [],
        Log = Log.Enqueue,
    });

    /// <summary>Catches up, and asserts that both sides have the same rows.</summary>
    /// <returns>The tables that were copied.</returns>
    protected async Task<string> CatchUpAsync(Follower? follower = null)
    {
        int before = Log.Count;
        await (follower ?? Follow()).CatchUpAsync(Token);
        await Source.AssertSameRowsAsync(Target);
        return string.Join(' ', Log.Skip(before).Where(static line => line.StartsWith("Copied ", StringComparison.Ordinal))
            .Select(static line => line[7..line.IndexOf(':')]).Order(StringComparer.Ordinal));
    }

    protected async Task OnBothAsync(string sql)
    {
        await Source.RunAsync(sql);
        await Target.RunAsync(sql);
    }

    protected Task UntilLoggedAsync(string text, Task running) => Database.UntilAsync(async () =>
    {
        if (running.IsFaulted)
            await running;
        return Log.Any(line => line.Contains(text, StringComparison.Ordinal));
    });

    protected static async Task<string> ProblemsOfAsync(Func<Task> call) =>
        string.Join('\n', (await Assert.ThrowsAsync<FollowCheckException>(async () => await call()))!.Problems);
}
