using System.Net;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Formats;
using ShardForge.Network;

namespace ShardForge.Node.Clients;

/// <summary>Gives a process the settings of a client node, and finds its cluster.</summary>
internal static class ClientEntry
{
    private const int NameLengthMax = 40, SuffixLength = 12;

    private static readonly TimeSpan s_askLimit = TimeSpan.FromSeconds(3);
    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(20), TimeSpan.FromMilliseconds(500));

    /// <summary>Drops the settings that all copies share and only storage nodes use, and makes the id unique to this process.</summary>
    /// <remarks>Two processes with one id would end each other's leases, as a restarted node ends those of its earlier run.</remarks>
    public static ShardForgeConfig Reduce(ShardForgeConfig config, SeededRandom random)
    {
        string name = string.Concat((config.HasNodeId ? config.NodeId : Environment.MachineName).EnumerateRunes().Take(NameLengthMax));
        return config with
        {
            NodeId = $"{name}~{random.NextGuid().ToString("N")[..SuffixLength]}",
            DataDirectory = null,
            LogDirectory = null,
            ShardDirectories = [],
            ColdStorage = null,
            StorageEngine = Storage.StorageEngines.Lsm(),
            ListenEndPoint = null,
            AdvertisedEndPoint = null,
            Members = new Dictionary<string, EndPoint>(StringComparer.Ordinal),
            Join = [],
            ReplicationFactor = null,
        };
    }

    /// <summary>Asks all addresses until a storage node admits this one, and returns the cluster's state.</summary>
    /// <remarks>One stray node in the list neither ends the attempts nor wins against a cluster of several nodes (R162).</remarks>
    /// <param name="network">The client node's network.</param>
    /// <param name="addresses">The addresses of storage nodes.</param>
    /// <param name="note">Receives the reason whenever an address has not admitted the node.</param>
    /// <param name="cancellationToken">Ends the attempts.</param>
    /// <exception cref="ConfigurationException">Most of the addresses have a cluster with another name.</exception>
    public static async Task<ClusterState> RunAsync(
        PeerNetwork network, IReadOnlyList<EndPoint> addresses, Action<EndPoint, string> note, CancellationToken cancellationToken)
    {
        foreach (EndPoint address in addresses)
            note(address, "no answer has come yet.");
        for (int rounds = 1; ; rounds++)
        {
            List<Answer> answers = await AskAllAsync(network, addresses, note, cancellationToken).ConfigureAwait(false);
            if (answers.Where(static answer => answer.State is not null).MaxBy(static answer => answer.State!.HasSeveralNodes) is { } best)
            {
                if (best.Address is DirectoryEndPoint)
                    network.FixAddress(best.Text, best.Address);
                else
                    network.Suggest(best.Text, best.Address);
                return best.State!;
            }

            if (answers.Count > addresses.Count / 2)
                throw FormationErrors.Refused(FormationRefusal.OtherCluster, network.NodeId, $"at {answers[0].Address}: {answers[0].Text}");
            await s_backoff.WaitAsync(rounds, TimeProvider.System, cancellationToken).ConfigureAwait(false);
        }
    }

    private static async Task<List<Answer>> AskAllAsync(
        PeerNetwork network, IReadOnlyList<EndPoint> addresses, Action<EndPoint, string> note, CancellationToken cancellationToken)
    {
        using CancellationTokenSource race = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task<Answer?>[] asking = [.. addresses.Select(address => AskAsync(network, address, note, race.Token))];
        List<Answer> answers = [];
        try
        {
            await foreach (Task<Answer?> asked in Task.WhenEach(asking).ConfigureAwait(false))
            {
                if (await asked.ConfigureAwait(false) is not { } answer)
                    continue;
                answers.Add(answer);
                if (answer.State?.HasSeveralNodes == true)
                    break;
            }
        }
        finally
        {
            await race.CancelAsync().ConfigureAwait(false);
            await ((Task)Task.WhenAll(asking)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return answers;
    }

    private static async Task<Answer?> AskAsync(
        PeerNetwork network, EndPoint address, Action<EndPoint, string> note, CancellationToken cancellationToken)
    {
        try
        {
            using PeerBuffer answer = await network.SendToAddressAsync(
                address, PeerService.ClientNodes, PeerBuffer.Copy([ClientMembership.Admit]), s_askLimit, cancellationToken)
                .ConfigureAwait(false);
            MetadataReader reader = new(answer.Span);
            (bool isAdmitted, string text) = (reader.Flag(), reader.Text());
            if (isAdmitted)
                return new(address, ClusterStateCodec.Read(ref reader), text);
            note(address, text);
        }
        catch (PeerUnavailableException error) when (error.InnerException is PeerRefusedException { Code: RefusalCode.WrongCluster } no)
        {
            note(address, no.Text);
            return new(address, State: null, no.Text);
        }
        catch (PeerUnavailableException error) when (error.InnerException is PeerRefusedException { Code: RefusalCode.NotAllowed })
        {
            note(address, "the node there runs a version without client nodes. Upgrade all storage nodes.");
        }
        catch (Exception error) when (error is ShardForgeException or InvalidDataException)
        {
            note(address, error is ShardForgeException known ? FormationErrors.WhyNoAnswer(known) : error.Message);
        }

        return null;
    }

    /// <summary>An admission, with the cluster's state and the node's id, or a refusal of the cluster's name, with its text.</summary>
    private sealed record Answer(EndPoint Address, ClusterState? State, string Text);
}
