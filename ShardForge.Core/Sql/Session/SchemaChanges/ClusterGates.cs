using System.Diagnostics;
using ShardForge.Network;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>The <see cref="TableGates"/> of all nodes, as one. A node that does not answer counts as one without writers.</summary>
internal sealed class ClusterGates(TransactionContext context, PeerBroadcast peers) : IPeerRequestHandler
{
    /// <summary>How long a change waits for writers, unless its session says otherwise.</summary>
    public static readonly TimeSpan DefaultPatience = TimeSpan.FromSeconds(20);

    private static readonly TimeSpan s_pollMax = TimeSpan.FromMilliseconds(50);

    public TableGates Local { get; } = new();

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) =>
        new(PeerReply.Copy([Local.Answer(GateRequest.Decode(request.Payload.Span)) ? (byte)1 : (byte)0]));

    /// <summary>Waits for the transactions that are writing to the tables now. New ones come and go meanwhile.</summary>
    public async Task WatchAsync(OperationId owner, IReadOnlyList<long> tables, TimeSpan limit, CancellationToken cancellationToken)
    {
        GateRequest watch = new(GateStep.Watch, context.NextId(), owner, tables);
        await DrainAsync(watch, limit, cancellationToken).ConfigureAwait(false);
        await AskAsync(watch with { Step = GateStep.Open }).ConfigureAwait(false);
    }

    /// <summary>Repeats a request until no node has writers to wait for.</summary>
    /// <returns>False: the time is over.</returns>
    public async Task<bool> DrainAsync(GateRequest request, TimeSpan limit, CancellationToken cancellationToken)
    {
        long begun = Stopwatch.GetTimestamp();
        while (await AskAsync(request).ConfigureAwait(false))
        {
            TimeSpan waited = Stopwatch.GetElapsedTime(begun);
            if (waited >= limit)
                return false;
            TimeSpan pause = TimeSpan.FromMilliseconds(1) + (waited / 8);
            await context.PauseAsync(pause < s_pollMax ? pause : s_pollMax, cancellationToken).ConfigureAwait(false);
        }

        return true;
    }

    /// <returns>Whether a node has writers to wait for.</returns>
    public async Task<bool> AskAsync(GateRequest request)
    {
        bool hasWriters = Local.Answer(request);
        byte[]?[] others = await peers.AskAsync(PeerService.TableGates, request.Encode()).ConfigureAwait(false);
        return hasWriters || Array.Exists(others, static answer => answer is [1]);
    }
}
