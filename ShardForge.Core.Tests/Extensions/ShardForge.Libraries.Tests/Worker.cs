using System.Collections.Concurrent;

namespace ShardForge.Tests.Libraries;

/// <summary>
/// What the jobs of one replica do. Replica 0 takes jobs and never finishes them, like a process that dies with its node. The others hold
/// their first jobs until that node is lost, so they have to finish those, and take over the rest.
/// </summary>
public sealed class Worker
{
    private readonly Ledger _ledger;
    private readonly int _replica;

    private Worker(Ledger ledger, int replica) => (_ledger, _replica) = (ledger, replica);

    public static Worker[] CreateAll()
    {
        Ledger ledger = new();
        return [.. Enumerable.Range(0, Deployment.Count).Select(replica => new Worker(ledger, replica))];
    }

    public async Task RunAsync(int job, CancellationToken cancellationToken)
    {
        if (_replica == 0)
        {
            _ledger.IsTaken = true;
            await Task.Delay(Timeout.Infinite, cancellationToken);
        }

        await _ledger.Lost.Task.WaitAsync(cancellationToken);
        _ledger.Done.Enqueue(job);
    }

    /// <summary>Loses the node as soon as its replica has taken a job, and waits until all jobs are done.</summary>
    internal async Task LoseNodeAndFinishAsync(Deployment deployment, int count)
    {
        await deployment.UntilAsync("replica 0 has a job", () => Task.FromResult(_ledger.IsTaken));
        await deployment.LoseNodeAsync();
        _ledger.Lost.SetResult();
        await deployment.UntilAsync("all jobs are done", () => Task.FromResult(_ledger.Done.Distinct().Count() >= count));
    }

    internal void AssertEachDoneOnce(int count) => Assert.That(_ledger.Done.Order(), Is.EqualTo(Enumerable.Range(0, count)));

    private sealed class Ledger
    {
        public bool IsTaken { get; set; }

        public TaskCompletionSource Lost { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public ConcurrentQueue<int> Done { get; } = [];
    }
}
