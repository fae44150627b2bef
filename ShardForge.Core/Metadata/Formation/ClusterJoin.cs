using System.Diagnostics;
using System.Net;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Metadata.Messages;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>Brings an empty node into a formed cluster, as a node without replicas: asks the given addresses in turn until one lets it in.
/// Placement gives it some later.</summary>
internal static class ClusterJoin
{
    private static readonly TimeSpan s_askTimeout = TimeSpan.FromSeconds(3);
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(500));

    /// <summary>A node that was just killed may seem connected for a while, so that its replacement is refused at first.</summary>
    private static readonly TimeSpan s_takenPatience = TimeSpan.FromSeconds(5);

    /// <param name="request">What the node says of itself.</param>
    /// <param name="addresses">Of members; at least one.</param>
    /// <param name="link">To them.</param>
    /// <param name="note">Gets why an address did not let the node in yet.</param>
    /// <param name="logger">For what is not understood.</param>
    /// <param name="cancellationToken">Ends the attempts.</param>
    /// <returns>The cluster's state with the node in it.</returns>
    /// <exception cref="ConfigurationException">Refused: another cluster's name, a node id that is taken, a build that is too
    /// old.</exception>
    public static async Task<ClusterState> RunAsync(
        JoinRequest request, IReadOnlyList<EndPoint> addresses, IMetadataLink link, Action<EndPoint, string> note, ILogger logger,
        CancellationToken cancellationToken)
    {
        byte[] question = request.Encode();
        long begun = Stopwatch.GetTimestamp();
        int rounds = 0;
        for (int i = 0; ; i = (i + 1) % addresses.Count)
        {
            bool mayBeTaken = Stopwatch.GetElapsedTime(begun) < s_takenPatience;
            if (await AskAsync(request, question, addresses[i], mayBeTaken, link, note, logger,
                    cancellationToken).ConfigureAwait(false) is { } state)
                return state;
            // Real time: a frozen test clock must not stop it.
            if (i == addresses.Count - 1)
                await s_backoff.WaitAsync(++rounds, TimeProvider.System, cancellationToken).ConfigureAwait(false);
        }
    }

    private static async Task<ClusterState?> AskAsync(
        JoinRequest request, byte[] question, EndPoint address, bool mayBeTaken, IMetadataLink link, Action<EndPoint, string> note,
        ILogger logger,
        CancellationToken cancellationToken)
    {
        string nodeId = request.Node.NodeId;
        try
        {
            byte[] bytes = await link.AskAddressAsync(address, question, s_askTimeout, cancellationToken).ConfigureAwait(false);
            if (FormationMessage.Decode(bytes) is not JoinAnswer answer)
                return null;
            if (answer.Refusal == FormationRefusal.OtherInstance && mayBeTaken)
            {
                note(address, $"a node {nodeId} with another data directory is connected there still.");
                return null;
            }

            if (answer.Refusal != FormationRefusal.None)
                throw FormationErrors.Refused(answer.Refusal, nodeId, $"{address} says so (cluster '{answer.ClusterName}')");
            if (answer.State is { } state)
            {
                MetadataLog.Joined(logger, nodeId, state.ClusterName, state.ClusterId, address.ToString()!);
                return state;
            }

            note(address, "a node is there, and is no member itself yet, or its metadata group has no leader.");
        }
        catch (PeerUnavailableException error)
            when (error.InnerException is PeerRefusedException { Code: RefusalCode.WrongCluster } refused)
        {
            throw FormationErrors.Refused(FormationRefusal.OtherCluster, nodeId, $"at {address}: {refused.Text}");
        }
        catch (ShardForgeException error) when (error is PeerUnavailableException or OverloadedException)
        {
            // Not there, or not yet: the next one is asked.
            note(address, FormationErrors.WhyNoAnswer(error));
        }
        catch (InvalidDataException error)
        {
            MetadataLog.AnswerNotUnderstood(logger, nodeId, address.ToString()!, error);
        }

        return null;
    }
}
