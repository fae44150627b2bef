using System.Collections.Concurrent;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Notifications;

/// <summary>A node's notification feeds. A shard's databases share a feed, so a lost shard stops only its own. Thread-safe.</summary>
internal sealed class NotificationFeeds(StoreClient client)
{
    // A split gives later listeners new feeds. The old one ends with its last listener.
    private readonly ConcurrentDictionary<SlotRange, NotificationFeed> _feeds = new();

    /// <summary>Returns the feed for a new listener whose database has this <see cref="Catalog.DatabaseEntry.LockSlot"/>.</summary>
    public NotificationFeed For(Slot? slot) => _feeds.GetOrAdd(
        client.Context.Router.Maps.Current!.Find(NotificationRows.SlotOf(slot)).Slots,
        static (slots, client) => new NotificationFeed(client, NotificationRows.RangesOf(slots)), client);

    /// <inheritdoc cref="NotificationFeed.WaitForDeliveryAsync"/>
    public async ValueTask WaitForDeliveryAsync(Timestamp commit, DatabaseId database, List<ShardForgeNotification> sent)
    {
        foreach ((_, NotificationFeed feed) in _feeds)
        {
            if (feed.HasListeners(database, sent))
                await feed.WaitForDeliveryAsync(commit, database, sent).ConfigureAwait(false);
        }
    }
}
