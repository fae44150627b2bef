using System.Net;
using ShardForge.Admin;

namespace ShardForge.Cli;

/// <summary>The target of a command: a running node, or the directory of a stopped one.</summary>
internal sealed class Target : IAsyncDisposable
{
    private readonly string _name;

    private Target(string name) => _name = name;

    /// <summary>The connection to the node, or null if it is stopped.</summary>
    public AdminConnection? Running { get; private init; }

    /// <summary>The stopped node's directory, or null if the node is running.</summary>
    public StoppedNode? Stopped { get; private init; }

    /// <summary>The connection to the node. Throws if the node is stopped.</summary>
    public AdminConnection Node => Running
        ?? throw new InvalidOperationException(
            $"The node of {_name} does not run. Start it; 'shardforge inspect' tells what is in its directory.");

    /// <summary>The stopped node's directory. Throws if the node is running.</summary>
    public StoppedNode Directory => Stopped
        ?? throw new InvalidOperationException($"The node of {_name} is running. Stop it first: its files change while it does.");

    public static async Task<Target> OpenAsync(Session session, CommonOptions options, CancellationToken cancellationToken)
    {
        string? data = session.Get(options.Data), node = session.Get(options.Node);
        if (data is null == node is null)
            throw new UsageException(data is null ? "Which node? Give --data <directory> or --node <host:port>."
                : "Give --data or --node, and not both.");
        if (node is not null)
            return new Target(node) { Running = await ConnectAsync(session, options, node, cancellationToken) };
        if (data!.Length == 0 || !System.IO.Directory.Exists(data))
            throw new InvalidOperationException($"There is no directory '{data}'.");
        return await AdminConnection.TryOpenAsync(data, cancellationToken) is { } connection
            ? new Target(data) { Running = connection }
            : new Target(data) { Stopped = await session.OpenStoppedAsync(data, cancellationToken) };
    }

    public IAsyncEnumerable<ScanEntry> ScanAsync(KeyRange range, ScanOptions options, CancellationToken cancellationToken) =>
        Stopped is { } stopped ? stopped.ScanAsync(range, options, cancellationToken) : Node.ScanAsync(range, options, cancellationToken);

    /// <summary>Warns about the data that a stopped node's directory may lack.</summary>
    public async Task WarnAsync(Session session, CancellationToken cancellationToken)
    {
        if (Stopped is not { } stopped)
            return;
        foreach (string warning in await stopped.GetWarningsAsync(cancellationToken))
            await session.TellAsync($"{warning}");
    }

    public async ValueTask DisposeAsync()
    {
        if (Running is not null)
            await Running.DisposeAsync();
        if (Stopped is not null)
            await Stopped.DisposeAsync();
    }

    private static Task<AdminConnection> ConnectAsync(
        Session session, CommonOptions options, string node, CancellationToken cancellationToken)
    {
        if (session.Get(options.Certificate) is not { } certificate || session.Get(options.Trust) is not { } trust)
            throw new UsageException("--node needs --certificate (the administrator's) and --trust (the authority of the nodes).");
        PeerTlsOptions tls = new() { CertificateFile = certificate, KeyFile = session.Get(options.Key), TrustedRootsFile = trust };
        return AdminConnection.OpenAsync(ParseAddress(node), tls, cancellationToken);
    }

    private static EndPoint ParseAddress(string text)
    {
        int colon = text.LastIndexOf(':');
        if (colon <= 0 || !ushort.TryParse(text.AsSpan(colon + 1), out ushort port) || port == 0)
            throw new UsageException($"'{text}' is not a valid node address. Write 10.0.0.5:7400, [::1]:7400 or node-1.example:7400.");
        return IPAddress.TryParse(text[..colon].Trim('[', ']'), out IPAddress? address) ? new IPEndPoint(address, port)
            : new DnsEndPoint(text[..colon], port);
    }
}
