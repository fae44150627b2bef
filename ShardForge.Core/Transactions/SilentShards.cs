using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>Lets work that serves all databases, such as deadlock detection, leave out the shards that are lost (R274).</summary>
internal static class SilentShards
{
    // The leader may answer although this node has no links to a majority, directly or through another node.
    private static readonly TimeSpan s_unlinkedPatience = TimeSpan.FromMilliseconds(250);

    /// <summary>Starts the deadline of a call whose answer can be done without. It is short if the shard seems to be lost.</summary>
    public static Deadline StartCall(TransactionContext context, ShardRoute shard, CancellationToken cancellationToken) =>
        context.StartCall(context.Router.IsLinkedToMajority(shard) ? TimeSpan.MaxValue : s_unlinkedPatience, cancellationToken);

    /// <summary>Returns those of the shards whose leaders do not answer. A shard with a majority and a known leader is not asked.</summary>
    public static async ValueTask<ShardRoute[]> FindAsync(
        TransactionContext context, IEnumerable<ShardRoute> shards, CancellationToken cancellationToken)
    {
        Router router = context.Router;
        ShardRoute[] doubtful = [.. shards.Where(shard => !router.IsLinkedToMajority(shard) || router.GetLeader(shard.Shard) is null)];
        bool[] answers = await Task.WhenAll(doubtful.Select(AnswersAsync)).ConfigureAwait(false);
        return [.. doubtful.Where((_, i) => !answers[i])];

        async Task<bool> AnswersAsync(ShardRoute shard)
        {
            using Deadline deadline = StartCall(context, shard, cancellationToken);
            try
            {
                await router.ReadAsync(new PingRequest(), (_, map) => map.Find(shard.Shard), deadline).ConfigureAwait(false);
                return true;
            }
            catch (ShardUnavailableException)
            {
                return false;
            }
        }
    }
}
