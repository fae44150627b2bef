namespace ShardForge.Network;

/// <summary>The node's request handlers by service, and the count of requests that they are processing.</summary>
internal sealed class PeerHandlers
{
    public const int ServicesMax = 64;

    private readonly IPeerRequestHandler?[] _handlers = new IPeerRequestHandler?[ServicesMax];

    /// <summary>The handler calls that did not complete synchronously and are still running.</summary>
    public ActivityCount Running { get; } = new();

    public void Set(PeerService service, IPeerRequestHandler handler)
    {
        ArgumentNullException.ThrowIfNull(handler);
        ArgumentOutOfRangeException.ThrowIfGreaterThanOrEqual((int)service, ServicesMax, nameof(service));
        Volatile.Write(ref _handlers[(int)service], handler);
    }

    public IPeerRequestHandler? Find(ushort service) => service < ServicesMax ? Volatile.Read(ref _handlers[service]) : null;
}
