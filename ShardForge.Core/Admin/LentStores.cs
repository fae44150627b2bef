using System.Collections.Concurrent;

namespace ShardForge.Admin;

/// <summary>
/// The object stores that admin clients lend to this node, by id. A store arrives on one connection and is named by a request on another.
/// </summary>
internal sealed class LentStores
{
    // The client sends the store and the request one right after the other, so a short wait is enough.
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(10);

    private readonly ConcurrentDictionary<string, TaskCompletionSource<LentStore>> _stores = new(StringComparer.Ordinal);

    /// <summary>Registers a store for the request that names it. Completes when the store is no longer needed.</summary>
    public async Task ServeAsync(string id, Stream input, Stream output, CancellationToken stopping)
    {
        using LentStore store = new(input, output);
        TaskCompletionSource<LentStore> place = PlaceOf(id);
        try
        {
            place.TrySetResult(store);
            await store.Ended.WaitAsync(stopping).ConfigureAwait(false);
        }
        finally
        {
            _stores.TryRemove(id, out _);
        }
    }

    /// <summary>Waits for the store with an id. Disposing the store releases the client's connection.</summary>
    public async Task<LentStore> TakeAsync(string id, CancellationToken cancellationToken)
    {
        try
        {
            return await PlaceOf(id).Task.WaitAsync(s_patience, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException error)
        {
            _stores.TryRemove(id, out _);
            throw new IOException("The program did not lend the store that it named. Nothing was done.", error);
        }
    }

    private TaskCompletionSource<LentStore> PlaceOf(string id) =>
        _stores.GetOrAdd(id, static _ => new(TaskCreationOptions.RunContinuationsAsynchronously));
}
