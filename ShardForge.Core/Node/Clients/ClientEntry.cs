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
    /// <param name="network">The client node's network.</param>
    /// <param name="addresses">The addresses of storage nodes.</param>
    /// <param name="note">Receives the reason whenever an address has not admitted the node.</param>
    /// <param name="cancellationToken">Ends the attempts.</param>
    /// <exception cref="ConfigurationException">The cluster has another name.</exception>
    public static async Task<ClusterState> RunAsync(
        PeerNetwork network, IReadOnlyList<EndPoint> addresses, Action<EndPoint, string> note, CancellationToken cancellationToken)
    {
        using CancellationTokenSource race = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task<ClusterState>[] asking = [.. addresses.Select(address => AskUntilAdmittedAsync(network, address, note, race.Token))];
        Task<ClusterState> first = await Task.WhenAny(asking).ConfigureAwait(false);
        await race.CancelAsync().ConfigureAwait(false);
        await ((Task)Task.WhenAll(asking)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return await first.ConfigureAwait(false);
    }

    private static async Task<ClusterState> AskUntilAdmittedAsync(
        PeerNetwork network, EndPoint address, Action<EndPoint, string> note, CancellationToken cancellationToken)
    {
        note(address, "no answer has come yet.");
        for (int failures = 1; ; failures++)
        {
            try
            {
                using PeerBuffer answer = await network.SendToAddressAsync(
                    address, PeerService.ClientNodes, PeerBuffer.Copy([ClientMembership.Admit]), s_askLimit, cancellationToken)
                    .ConfigureAwait(false);
                MetadataReader reader = new(answer.Span);
                (bool isAdmitted, string text) = (reader.Flag(), reader.Text());
                if (isAdmitted)
                {
                    ClusterState state = ClusterStateCodec.Read(ref reader);
                    if (address is DirectoryEndPoint)
                        network.FixAddress(text, address);
                    else
                        network.Suggest(text, address);
                    return state;
                }

                note(address, text);
            }
            catch (PeerUnavailableException error) when (error.InnerException is PeerRefusedException { Code: RefusalCode.WrongCluster } no)
            {
                throw FormationErrors.Refused(FormationRefusal.OtherCluster, network.NodeId, $"at {address}: {no.Text}");
            }
            catch (PeerUnavailableException error) when (error.InnerException is PeerRefusedException { Code: RefusalCode.NotAllowed })
            {
                note(address, "the node there runs a version without client nodes. Upgrade all storage nodes.");
            }
            catch (Exception error) when (error is ShardForgeException or InvalidDataException)
            {
                note(address, error is ShardForgeException known ? FormationErrors.WhyNoAnswer(known) : error.Message);
            }

            await s_backoff.WaitAsync(failures, TimeProvider.System, cancellationToken).ConfigureAwait(false);
        }
    }
}
