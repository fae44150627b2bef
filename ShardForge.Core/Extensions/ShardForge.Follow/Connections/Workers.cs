using System.Collections.Concurrent;

namespace ShardForge.Follow.Connections;

/// <summary>Runs tasks that depend on each other: the first failure ends the others, and is the one that is thrown.</summary>
internal static class Workers
{
    public static async Task RunAsync(IEnumerable<Func<CancellationToken, Task>> workers, CancellationToken cancellationToken)
    {
        Func<CancellationToken, Task>[] all = [.. workers];
        ParallelOptions options = new() { MaxDegreeOfParallelism = Math.Max(1, all.Length), CancellationToken = cancellationToken };
        await Parallel.ForEachAsync(all, options, static async (worker, token) => await worker(token));
    }

    /// <summary>Works on items in their order, with one session on each side for each of <paramref name="jobs"/> workers.</summary>
    public static Task ForEachAsync<T>(IReadOnlyCollection<T> items, int jobs, Func<CancellationToken, Task<Link>> openSource,
        Func<CancellationToken, Task<Link>> openTarget, Func<T, Link, Link, Task> work, CancellationToken cancellationToken)
    {
        ConcurrentQueue<T> open = new(items);
        return RunAsync(Enumerable.Repeat(WorkAsync, Math.Min(jobs, items.Count)), cancellationToken);

        async Task WorkAsync(CancellationToken token)
        {
            await using Link source = await openSource(token), target = await openTarget(token);
            while (open.TryDequeue(out T? item))
                await work(item, source, target);
        }
    }
}
