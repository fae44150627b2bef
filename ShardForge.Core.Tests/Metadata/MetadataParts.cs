using System.Net;
using System.Threading.Channels;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Metadata.Timestamps;
using ShardForge.Network;
using ShardForge.Testing;

namespace ShardForge.Tests.Metadata;

/// <summary>The components of one node's metadata layer, on a link whose requests the test answers by hand.</summary>
internal sealed class MetadataParts : IMetadataLink, IAsyncDisposable
{
    private readonly CancellationTokenSource _stop = new();
    private readonly Channel<Call> _calls = Channel.CreateUnbounded<Call>();

    public MetadataParts(int number, ClusterState? state, Func<MetadataOptions, MetadataOptions>? change = null)
    {
        MetadataOptions options = new()
        {
            NodeId = $"n{number}",
            ClusterName = "test",
            InstanceId = Instance(number),
            OpenCounter = 1,
            Own = new(Address(number)),
            NewClusterId = Instance(100),
            Directory = "/data",
            FileSystem = Disk,
            Link = this,
            TimeProvider = Time,
        };
        Disk.CreateDirectory("/data");
        Options = change?.Invoke(options) ?? options;
        Known = new(Options.NodeId, Stop);
        ForwardedSnapshots forwarded = new(Time);
        Client = new(Options, Known, forwarded);
        Timestamps = new(Client, Options.OldestOpenSnapshot);
        Requests = new(Options, Known, Client, forwarded, Timestamps);
        Membership = new(Options, Known);
        if (state is not null)
            Publish(state);
    }

    public static TimeSpan Patience { get; } = TimeSpan.FromSeconds(30);

    public FaultyFileSystem Disk { get; } = new();

    public ScriptedTime Time { get; } = new();

    public MetadataOptions Options { get; }

    public KnownClusterState Known { get; }

    public MetadataClient Client { get; }

    public TimestampClient Timestamps { get; }

    public MetadataRequestHandler Requests { get; }

    public LocalMembership Membership { get; }

    public CancellationToken Stop => _stop.Token;

    public string[] Connected { get; set; } = [];

    public int ClientLevel { get; set; } = int.MaxValue;

    public Func<EndPoint, FormationMessage?> AtAddress { get; set; } = static _ => null;

    public List<string> AddressChanges { get; } = [];

    public bool IsQuiet => !_calls.Reader.TryPeek(out _);

    public static Guid Instance(int number) => new(number, 0, 0, new byte[8]);

    public static EndPoint Address(int number) => IPEndPoint.Parse($"10.0.0.{number}:7400");

    /// <summary>Applies commands, each of which must be accepted.</summary>
    public static ClusterState After(ClusterState state, params MetadataCommand[] commands)
    {
        foreach (MetadataCommand command in commands)
        {
            state = MetadataImage.OfFormation(state).Apply(command, out MetadataOutcome outcome).State;
            Assert.That(outcome, Is.EqualTo(MetadataOutcome.Ok), command.ToString());
        }

        return state;
    }

    public static ReplaceNodeCommand Replace(int number, int instance) =>
        new($"n{number}", "10.0.0.9:7400", Instance(number), Instance(instance), 1, 1);

    public static FormationView View(int number, FormationStatus standing, ClusterState? state = null) => new()
    {
        ClusterName = "test",
        NodeId = $"n{number}",
        InstanceId = Instance(number),
        OpenCounter = 1,
        SupportedFeatureLevel = 1,
        Members = [],
        Standing = standing,
        Record = state,
    };

    public static async Task AssertPendingAsync(Task task)
    {
        await Task.Delay(50);
        Assert.That(task.IsCompleted, Is.False);
    }

    public void Publish(ClusterState state) => Known.TryReplace(state)?.SetResult();

    public Task<Call> NextCallAsync() => _calls.Reader.ReadAsync().AsTask().WaitAsync(Patience);

    /// <summary>Answers the next request, or lets it fail if the answer is null.</summary>
    public async Task<Call> AnswerAsync(MetadataMessage? answer)
    {
        Call call = await NextCallAsync();
        call.Answer.SetResult(answer);
        return call;
    }

    public async Task<MetadataCommand> ApplyNextAsync(MetadataOutcome outcome = MetadataOutcome.Ok) =>
        ((ProposeRequest)(await AnswerAsync(new AppliedAnswer(outcome))).Request).Command;

    public async Task<MetadataMessage?> HandleAsync(string from, MetadataMessage request) =>
        MetadataMessage.DecodeAnswer(await Requests.HandleAsync(from, request.Encode(), Stop).AsTask().WaitAsync(Patience));

    public async ValueTask<byte[]> AskAsync(
        string nodeId, ReadOnlyMemory<byte> request, TimeSpan timeout, CancellationToken cancellationToken)
    {
        Call call = new(nodeId, MetadataMessage.DecodeRequest(request.Span)!);
        _calls.Writer.TryWrite(call);
        return (await call.Answer.Task.WaitAsync(cancellationToken))?.Encode() ?? throw Unavailable();
    }

    public ValueTask<byte[]> AskAddressAsync(
        EndPoint address, ReadOnlyMemory<byte> request, TimeSpan timeout, CancellationToken cancellationToken) =>
        AtAddress(address) is { } answer ? new(answer.Encode()) : ValueTask.FromException<byte[]>(Unavailable());

    public void SetAddress(NodeInfo node, EndPoint address) => AddressChanges.Add($"set {node.NodeId} {address}");

    public void Suggest(string nodeId, EndPoint address) => AddressChanges.Add($"suggest {nodeId} {address}");

    public void Remove(string nodeId) => AddressChanges.Add($"remove {nodeId}");

    public bool IsConnected(string nodeId) => Connected.Contains(nodeId);

    public bool IsConnected(string nodeId, Guid instanceId) => IsConnected(nodeId) && instanceId == Instance(nodeId[1] - '0');

    public bool HasClientBelow(int featureLevel) => ClientLevel < featureLevel;

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await Timestamps.DisposeAsync();
    }

    private static PeerUnavailableException Unavailable() => new(PeerFailure.NotConnected, mayHaveLeft: false, "Nobody is there.");

    internal sealed record Call(string Target, MetadataMessage Request)
    {
        public TaskCompletionSource<MetadataMessage?> Answer { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
