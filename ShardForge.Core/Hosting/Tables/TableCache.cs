using System.Diagnostics;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Common;
using ShardForge.Hosting.Tables;

namespace ShardForge.Hosting;

/// <summary>
/// An in-memory cache of values that are loaded from a table's rows, which forgets a value when any client changes one of its rows.
/// Register it with <c>AddShardForgeTableCache</c>. Thread-safe.
/// </summary>
/// <typeparam name="TKey">The type of the key column, or a tuple for several.</typeparam>
/// <typeparam name="TValue">What is cached for a key.</typeparam>
/// <remarks>
/// A change usually arrives within milliseconds, and no value is older than <see cref="TableCacheOptions.MaxStaleness"/>. A value whose row
/// changes while it is being loaded is not kept.
/// </remarks>
public sealed class TableCache<TKey, TValue>
    where TKey : notnull
{
    private readonly IServiceProvider _provider;
    private readonly ShardForgeCluster _node;
    private readonly Func<IServiceProvider, TKey, CancellationToken, ValueTask<TValue?>> _load;

    internal TableCache(
        IServiceProvider provider, Func<IServiceProvider, TKey, CancellationToken, ValueTask<TValue?>> load, TableCacheOptions options)
    {
        (_provider, _load, _node) = (provider, load, provider.GetRequiredService<ShardForgeCluster>());
        Type[] keyTypes = typeof(TKey).IsAssignableTo(typeof(System.Runtime.CompilerServices.ITuple))
            ? typeof(TKey).GenericTypeArguments : [typeof(TKey)];
        Contents = new CacheContents(options, keyTypes, new LeaseClock(_node.Node.Config.TimeProvider));
    }

    /// <summary>The number of values that the cache holds, including those that are being loaded.</summary>
    public int Count => Contents.Count;

    internal CacheContents Contents { get; }

    /// <summary>Returns the cached value of a key, or loads it. Concurrent calls for one key share a load, and its exception.</summary>
    /// <param name="key">The value of the key column.</param>
    /// <param name="cancellationToken">Ends this caller's wait. A shared load goes on.</param>
    /// <remarks>The result has only committed changes, also inside a transaction.</remarks>
    public ValueTask<TValue?> GetAsync(TKey key, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(key);
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<TValue?>(cancellationToken);
        if (Contents.Find(key, static () => new TaskCompletionSource<TValue?>(TaskCreationOptions.RunContinuationsAsynchronously),
            out bool isNew) is not { } entry)
        {
            return new(LoadAsync(key, cancellationToken));
        }

        TaskCompletionSource<TValue?> value = (TaskCompletionSource<TValue?>)entry.Value;
        if (isNew)
            _ = FillAsync(key, entry, value);
        return new(value.Task.WaitAsync(cancellationToken));
    }

    /// <summary>
    /// Makes later calls of <see cref="GetAsync"/> on this copy see everything that was committed before this call, on any copy (read your
    /// writes). Call it after a commit, or before a read that must be current. It usually takes two round trips.
    /// </summary>
    /// <exception cref="ShardUnavailableException">The cluster did not answer in time.</exception>
    public async Task CatchUpAsync(CancellationToken cancellationToken = default) => await Contents
        .CatchUpAsync((await _node.GetFeedPositionAsync(cancellationToken).ConfigureAwait(false)).Timestamp, cancellationToken)
        .ConfigureAwait(false);

    private async Task FillAsync(TKey key, CacheEntry entry, TaskCompletionSource<TValue?> value)
    {
        try
        {
            CancellationToken stopped = _provider.GetService<IHostApplicationLifetime>()?.ApplicationStopped ?? default;
            value.SetResult(await LoadAsync(key, stopped).ConfigureAwait(false));
        }
        catch (Exception error)
        {
            Contents.Remove(entry);
            value.SetException(error);

            // All callers may have given up.
            _ = value.Task.Exception;
        }
    }

    // The caller's transaction has an old snapshot and uncommitted writes, and its DbContext may have the row already. Only its trace is
    // passed on.
    private Task<TValue?> LoadAsync(TKey key, CancellationToken cancellationToken)
    {
        Activity? trace = Activity.Current;
        if (ExecutionContext.IsFlowSuppressed())
            return Task.Run(RunAsync, cancellationToken);
        using (ExecutionContext.SuppressFlow())
            return Task.Run(RunAsync, cancellationToken);

        async Task<TValue?> RunAsync()
        {
            Activity.Current = trace;
            AsyncServiceScope scope = _provider.CreateAsyncScope();
            await using (scope.ConfigureAwait(false))
                return await _load(scope.ServiceProvider, key, cancellationToken).ConfigureAwait(false);
        }
    }
}
