using System.Net;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;

namespace ShardForge.Network;

/// <summary>The settings and dependencies of a <c>PeerNetwork</c>.</summary>
internal sealed record PeerNetworkOptions
{
    public required ITransport Transport { get; init; }

    /// <summary>Returns this node's current hello. Called for every handshake.</summary>
    public required Func<HandshakeHello> LocalHello { get; init; }

    public required IHandshakePolicy Policy { get; init; }

    /// <summary>The address to listen on, or null for no listener.</summary>
    public EndPoint? ListenEndPoint { get; init; }

    /// <summary>Whether this is a client node (<see cref="PeerRole.Client"/>).</summary>
    public bool IsClient { get; init; }

    /// <summary>TLS with certificates, which is required unless there is <see cref="SecretTls"/> too.</summary>
    public IConnectionSecurity? Security { get; init; }

    /// <summary>Whether peers without certificates get <see cref="SecretTls"/>. That needs a <see cref="Secret"/>.</summary>
    public bool HasSecretTls { get; init; }

    public ClusterSecret? Secret { get; init; }

    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>The random seed for reconnect jitter and connection nonces.</summary>
    public int Seed { get; init; }

    public ILogger Logger { get; init; } = NullLogger.Instance;

    public AuditLog Audit { get; init; } = AuditLog.None;

    public NodeInstruments Instruments { get; init; } = NodeInstruments.None;

    public Limits Limits { get; init; } = Limits.Default;

    /// <summary>The protocol versions that this node supports. Only tests change the default.</summary>
    public ProtocolRange Protocol { get; init; } = ProtocolRange.Supported;

    /// <summary>
    /// The maximum frame size, including the header. Larger messages are fragmented. A connection uses the smaller of its two sides'
    /// values.
    /// </summary>
    public int FrameBytesMax { get; init; } = 64 * 1024;

    /// <summary>The maximum size of a whole message.</summary>
    public int MessageBytesMax { get; init; } = 96 * 1024 * 1024;

    /// <summary>The maximum number of incoming connections.</summary>
    public int IncomingConnectionsMax { get; init; } = 1_024;

    /// <summary>The maximum number of incoming connections that are still in their handshake.</summary>
    public int HandshakesMax { get; init; } = 64;

    /// <summary>The timeout for connecting, and separately for the handshake.</summary>
    public TimeSpan ConnectTimeout { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>The interval between pings on an outgoing link.</summary>
    public TimeSpan HeartbeatInterval { get; init; } = TimeSpan.FromMilliseconds(100);

    /// <summary>A connection that receives no valid frame for this long is closed.</summary>
    public TimeSpan SilenceAlarm { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>Returns the time that is added to <see cref="SilenceAlarm"/> while this node is too busy to read promptly.</summary>
    public Func<TimeSpan> BusySlack { get; init; } = static () => TimeSpan.Zero;

    /// <summary>Gets the lateness of each tick, from which <see cref="BusySlack"/> follows.</summary>
    public Action<TimeSpan> NoteLateness { get; init; } = static _ => { };

    /// <summary>
    /// The delay after the first failed attempt to connect. The delay doubles up to <see cref="ReconnectDelayMax"/>, with jitter.
    /// </summary>
    public TimeSpan ReconnectDelayMin { get; init; } = TimeSpan.FromMilliseconds(20);

    public TimeSpan ReconnectDelayMax { get; init; } = TimeSpan.FromMilliseconds(500);

    /// <summary>How long disposal waits for goodbyes and running handlers.</summary>
    public TimeSpan CloseTimeout { get; init; } = TimeSpan.FromSeconds(2);
}

/// <summary>An inclusive range of supported protocol versions.</summary>
internal readonly record struct ProtocolRange(ushort Lowest, ushort Highest)
{
    /// <summary>The first version that knows <see cref="FrameFlags.AnswerByOwnLink"/>.</summary>
    public const ushort AnswersByOwnLink = 3;

    public static ProtocolRange Supported => new(2, 3);

    public override string ToString() => Lowest == Highest ? $"{Lowest}" : $"{Lowest} to {Highest}";

    /// <summary>Finds the highest version that both sides support.</summary>
    public bool TryAgree(ProtocolRange other, out ushort version)
    {
        version = Math.Min(Highest, other.Highest);
        return version >= Math.Max(Lowest, other.Lowest);
    }
}
