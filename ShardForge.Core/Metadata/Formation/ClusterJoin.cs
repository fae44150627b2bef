using System.Diagnostics;
using System.Net;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>
/// Joins an empty node to an existing cluster, by asking its members in turn until one admits it. The node starts without replicas,
/// and placement assigns some later.
/// </summary>
internal static class ClusterJoin
{
    private static readonly TimeSpan s_askTimeout = TimeSpan.FromSeconds(3);
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(500));

    /// <summary>
    /// How long a refusal for a node id in use is retried. A node that was just killed may still seem connected, which blocks its
    /// replacement.
    /// </summary>
    private static readonly TimeSpan s_takenPatience = TimeSpan.FromSeconds(5);

    /// <param name="request">The joining node's identity.</param>
    /// <param name="search">Finds the addresses to ask in each round.</param>
    /// <param name="link">The link to those addresses.</param>
    /// <param name="note">Receives the reason whenever an address has not admitted the node yet.</param>
    /// <param name="logger">Receives reports of invalid responses.</param>
    /// <param name="cancellationToken">Ends the attempts.</param>
    /// <returns>A cluster state that includes the node, or null if the cluster is gone.</returns>
    /// <exception cref="ConfigurationException">The cluster name differs, the node id is in use, or the node's build is too
    /// old.</exception>
    public static async Task<ClusterState?> RunAsync(
        JoinRequest request, JoinSearch search, IMetadataLink link, Action<EndPoint, string> note, ILogger logger,
        CancellationToken cancellationToken)
    {
        byte[] question = request.Encode();
        long begun = 0;
        for (int rounds = 1; await search.NextAsync(cancellationToken).ConfigureAwait(false) is { } addresses; rounds++)
        {
            if (begun == 0 || addresses.Count == 0)
                begun = Stopwatch.GetTimestamp();
            foreach (EndPoint address in addresses)
            {
                bool mayBeTaken = Stopwatch.GetElapsedTime(begun) < s_takenPatience;
                if (await AskAsync(request, question, address, mayBeTaken, link, note, logger, cancellationToken).ConfigureAwait(false)
                    is { } state)
                    return state;
            }

            // Use real time, so that a frozen test clock does not stop the join.
            await s_backoff.WaitAsync(rounds, TimeProvider.System, cancellationToken).ConfigureAwait(false);
        }

        return null;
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
                note(address, $"a node {nodeId} with another data directory is still connected there.");
                return null;
            }

            if (answer.Refusal == FormationRefusal.OtherInstance && InMemoryInstance.Is(request.Node.InstanceId))
            {
                throw new ConfigurationException("DataDirectory", $"Node {nodeId} has no DataDirectory, and is known to the cluster with "
                    + "another data directory. Two nodes have one id, or the setting is missing. Set DataDirectory, or another NodeId.");
            }

            if (answer.Refusal != FormationRefusal.None)
                throw FormationErrors.Refused(answer.Refusal, nodeId, $"refused by {address} (cluster '{answer.ClusterName}')");
            if (answer.State is { } state)
            {
                MetadataLog.Joined(logger, nodeId, state.ClusterName, state.ClusterId, address.ToString()!);
                return state;
            }

            note(address, "the node there is not a member yet, or its metadata group has no leader.");
        }
        catch (PeerUnavailableException error)
            when (error.InnerException is PeerRefusedException { Code: RefusalCode.WrongCluster } refused)
        {
            throw FormationErrors.Refused(FormationRefusal.OtherCluster, nodeId, $"at {address}: {refused.Text}");
        }
        catch (ShardForgeException error) when (error is PeerUnavailableException or OverloadedException)
        {
            // The node is not up, so try the next address.
            note(address, FormationErrors.WhyNoAnswer(error));
        }
        catch (InvalidDataException error)
        {
            MetadataLog.AnswerNotUnderstood(logger, nodeId, address.ToString()!, error);
        }

        return null;
    }
}
