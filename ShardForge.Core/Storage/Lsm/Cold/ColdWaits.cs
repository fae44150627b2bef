using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>Decides how a synchronous read, such as an iterator's, waits for the object store, which may be silent for seconds.</summary>
/// <remarks>
/// <code>
/// the thread                                   the read
/// runs a fast path                             fails as in an outage, and the fast path gives up
/// is a caller's, or reads a link to a node     fails as in an outage, and its request is repeated on the pool (<see cref="RunAsync"/>)
/// belongs to the thread pool                   waits, and the pool gets another thread meanwhile; above a limit it fails as in an outage
/// is dedicated, like a compaction's            waits
/// </code>
/// The fetch continues after a read has failed, and fills the cache.
/// </remarks>
internal static class ColdWaits
{
    /// <summary>The most pool threads of the process that wait at a time.</summary>
    private const int PoolThreadsMax = 256;

    [ThreadStatic]
    private static Rule s_rule;

    private static int s_poolThreads;

    /// <summary>How long this thread has waited for the store since it started.</summary>
    [field: ThreadStatic]
    public static TimeSpan Waited { get; private set; }

    /// <summary>Begins a scope in which this thread does not wait.</summary>
    public static Scope Refuse() => new(refuses: true, CancellationToken.None);

    /// <summary>Begins a scope in which a token ends this thread's waits.</summary>
    public static TokenScope Watch(CancellationToken cancellationToken) => new(cancellationToken);

    /// <summary>Starts a request on this thread without waiting for the store. If it fails for that, repeats it on the pool.</summary>
    /// <param name="state">The argument of <paramref name="run"/>.</param>
    /// <param name="run">Runs the request.</param>
    /// <param name="hasFailed">Whether a result says that the request failed and had no effect.</param>
    /// <param name="cancellationToken">Ends the waits of the second run.</param>
    public static ValueTask<TResult> RunAsync<TState, TResult>(
        TState state, Func<TState, ValueTask<TResult>> run, Func<TResult, bool> hasFailed, CancellationToken cancellationToken)
    {
        ValueTask<TResult> first;
        bool hasRefused;
        using (Refuse())
        {
            first = run(state);
            hasRefused = s_rule.HasRefused;
        }

        return hasRefused ? RepeatAsync(first, state, run, hasFailed, cancellationToken) : first;
    }

    /// <summary>Runs a request on the pool, where it may wait for the store until it is cancelled.</summary>
    public static async ValueTask<TResult> RunOnPoolAsync<TState, TResult>(
        TState state, Func<TState, ValueTask<TResult>> run, CancellationToken cancellationToken)
    {
        await ThreadPoolYield.Wait();
        ValueTask<TResult> running;
        using (new Scope(refuses: false, cancellationToken))
            running = run(state);
        return await running.ConfigureAwait(false);
    }

    /// <summary>Blocks until a fetch has ended, whether it has failed or not.</summary>
    /// <exception cref="ObjectStoreUnavailableException">This thread may not wait, or its request was cancelled.</exception>
    public static void Wait(Task fetch)
    {
        if (fetch.IsCompleted || TryWait(fetch) is not { } reason)
            return;

        // A late failure must not raise UnobservedTaskException in the host.
        fetch.ConfigureAwait(false).GetAwaiter().UnsafeOnCompleted(() => _ = fetch.Exception);
        throw new ObjectStoreUnavailableException(reason);
    }

    private static async ValueTask<TResult> RepeatAsync<TState, TResult>(
        ValueTask<TResult> refused, TState state, Func<TState, ValueTask<TResult>> run, Func<TResult, bool> hasFailed,
        CancellationToken cancellationToken)
    {
        TResult result = await refused.ConfigureAwait(false);
        return hasFailed(result) ? await RunOnPoolAsync(state, run, cancellationToken).ConfigureAwait(false) : result;
    }

    // Returns why the thread has not waited, or null if it has.
    private static string? TryWait(Task fetch)
    {
        s_rule.HasRefused |= s_rule.Refuses;
        if (DeferredReads.TryGiveUp() || s_rule.Refuses)
            return "The read may not wait for it on this thread.";
        if (!Thread.CurrentThread.IsThreadPoolThread && !EventLoop.IsOwnThread)
            return Block(fetch);
        int waiting = Interlocked.Increment(ref s_poolThreads);
        bool isReplaced = waiting <= PoolThreadsMax && PoolMinimum.TryAddThread();
        try
        {
            // A pool that cannot grow keeps half of its threads for other work.
            return isReplaced || waiting <= Math.Max(1, PoolMinimum.Base / 2) ? Block(fetch) : "Too many reads are waiting for it.";
        }
        finally
        {
            if (isReplaced)
                PoolMinimum.RemoveThread();
            Interlocked.Decrement(ref s_poolThreads);
        }
    }

    private static string? Block(Task fetch)
    {
        long begun = Stopwatch.GetTimestamp();
        fetch.WaitAsync(s_rule.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing).GetAwaiter().GetResult();
        Waited += Stopwatch.GetElapsedTime(begun);
        return fetch.IsCompleted ? null : "It did not answer before the read was cancelled.";
    }

    /// <summary>The scope of a rule for this thread. Scopes can nest.</summary>
    internal readonly ref struct Scope
    {
        private readonly Rule _outer;

        public Scope(bool refuses, CancellationToken cancellationToken) =>
            (_outer, s_rule) = (s_rule, new Rule(refuses, HasRefused: false, cancellationToken));

        public void Dispose() => s_rule = _outer;
    }

    /// <summary>The scope of a token, which leaves the rest of the thread's rule alone.</summary>
    internal readonly ref struct TokenScope
    {
        private readonly CancellationToken _outer;

        public TokenScope(CancellationToken cancellationToken) => (_outer, s_rule.Token) = (s_rule.Token, cancellationToken);

        public void Dispose() => s_rule.Token = _outer;
    }

    private record struct Rule(bool Refuses, bool HasRefused, CancellationToken Token);
}
