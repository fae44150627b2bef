using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Messages;

/// <summary>
/// The wire format of the metadata requests and responses between members (service <see cref="Network.PeerService.Metadata"/>).
/// </summary>
/// <remarks><code>
/// request          | kind 1 | version 1 | fields |
///   1 timestamps   | count | oldest open snapshot | forwarded flag | version of the known lock leases, unless it is zero |
///   2 state        | known version | longest wait, ms |             answered when there is a higher version, or the wait is over
///   3 propose      | command |                                      answered by the metadata group's leader
///   4 forwarded    | command |                                      a proposal forwarded by a member that is not the leader
/// answer           | status 1 | version 1 | fields |
///   1 timestamps   | first timestamp | lock leases, if the request knows older ones |
///   2 state        | flag | state bytes if there is a higher version |
///   3 applied      | outcome 1 |
///   4 not leader   | node id string, empty: not known |             nothing was done
///   5 unknown      |                                                the command may or may not be applied
///   6 not known    |                                                a kind or version of a newer build (R42)
///   7 paced        | first timestamp | pause, ms | lock leases, as in 1 |
/// </code>
/// A field without a size is a varint, and <see cref="MetadataWriter"/> defines the field types. The frame carries the checksum. Every kind
/// has only version 1.
/// </remarks>
internal abstract record MetadataMessage
{
    private const byte MessageVersion = 1;

    private enum RequestKind : byte
    {
        Timestamps = 1,
        State = 2,
        Propose = 3,
        PassedOn = 4,
    }

    private enum AnswerKind : byte
    {
        Timestamps = 1,
        State = 2,
        Applied = 3,
        NotLeader = 4,
        Unknown = 5,
        NotKnown = 6,
        Paced = 7,
    }

    public byte[] Encode()
    {
        MetadataWriter writer = new();
        switch (this)
        {
            case TimestampsRequest request:
                Request(RequestKind.Timestamps).Number(request.Count).Number(request.OldestOpenSnapshot.Value).Flag(request.IsForwarded);
                if (request.KnownLeases > 0)
                    writer.Number(request.KnownLeases);
                break;
            case StateRequest request:
                Request(RequestKind.State).Number(request.KnownVersion).Number((long)request.WaitMax.TotalMilliseconds);
                break;
            case ProposeRequest request:
                Request(request.IsForwarded ? RequestKind.PassedOn : RequestKind.Propose).Bytes(request.Command.Encode());
                break;
            case TimestampsAnswer answer:
                if (answer.PauseMilliseconds == 0)
                    Answer(AnswerKind.Timestamps).Number(answer.First.Value);
                else
                    Answer(AnswerKind.Paced).Number(answer.First.Value).Number(answer.PauseMilliseconds);
                if (answer.Leases is not null)
                    LockLeasesCodec.Write(writer, answer.Leases);
                break;
            case StateAnswer answer:
                Answer(AnswerKind.State).Flag(answer.State is not null);
                if (answer.State is not null)
                    ClusterStateCodec.Write(writer, answer.State);
                break;
            case AppliedAnswer answer:
                Answer(AnswerKind.Applied).Byte((byte)answer.Outcome);
                break;
            case NotLeaderAnswer answer:
                Answer(AnswerKind.NotLeader).Text(answer.LeaderNode ?? "");
                break;
            case OutcomeUnknownAnswer:
                Answer(AnswerKind.Unknown);
                break;
            case NotKnownAnswer:
                Answer(AnswerKind.NotKnown);
                break;
            default:
                throw new InvalidOperationException($"No encoding for {GetType().Name}.");
        }

        return writer.ToArray();

        MetadataWriter Request(RequestKind kind) => writer.Byte((byte)kind).Byte(MessageVersion);
        MetadataWriter Answer(AnswerKind kind) => writer.Byte((byte)kind).Byte(MessageVersion);
    }

    /// <summary>
    /// Decodes a request. Returns null for an unknown kind or version, and throws <see cref="InvalidDataException"/> for malformed fields.
    /// </summary>
    public static MetadataMessage? DecodeRequest(ReadOnlySpan<byte> bytes)
    {
        MetadataReader reader = new(bytes);
        RequestKind kind = (RequestKind)reader.Byte();
        if (reader.Byte() != MessageVersion)
            return null;
        MetadataMessage? request;
        switch (kind)
        {
            case RequestKind.Timestamps:
                request = new TimestampsRequest(reader.Int32(), new Timestamp(reader.Number()), reader.Flag())
                {
                    KnownLeases = reader.IsAtEnd ? 0 : reader.Number(),
                };
                break;
            case RequestKind.State:
                request = new StateRequest(reader.Number(), TimeSpan.FromMilliseconds(reader.Int32()));
                break;
            case RequestKind.Propose or RequestKind.PassedOn:
                MetadataReader command = new(reader.Bytes());
                request = new ProposeRequest(MetadataCommand.Read(ref command), kind == RequestKind.PassedOn);
                break;
            default:
                return null;
        }

        reader.ExpectEnd();
        return request;
    }

    /// <summary>
    /// Decodes a response. Returns null for an unknown kind or version, and throws <see cref="InvalidDataException"/> for malformed fields.
    /// </summary>
    public static MetadataMessage? DecodeAnswer(ReadOnlySpan<byte> bytes)
    {
        MetadataReader reader = new(bytes);
        AnswerKind kind = (AnswerKind)reader.Byte();
        if (reader.Byte() != MessageVersion)
            return null;
        MetadataMessage? answer = kind switch
        {
            AnswerKind.Timestamps or AnswerKind.Paced => new TimestampsAnswer(new Timestamp(reader.Number()))
            {
                PauseMilliseconds = kind == AnswerKind.Paced ? reader.Int32() : 0,
                Leases = reader.IsAtEnd ? null : LockLeasesCodec.Read(ref reader),
            },
            AnswerKind.State => new StateAnswer(reader.Flag() ? ClusterStateCodec.Read(ref reader) : null),
            AnswerKind.Applied => new AppliedAnswer((MetadataOutcome)reader.Byte()),
            AnswerKind.NotLeader => new NotLeaderAnswer(reader.Text() is { Length: > 0 } node ? node : null),
            AnswerKind.Unknown => new OutcomeUnknownAnswer(),
            AnswerKind.NotKnown => new NotKnownAnswer(),
            _ => null,
        };
        if (answer is not null)
            reader.ExpectEnd();
        return answer;
    }
}

/// <summary>Asks the oracle for consecutive timestamps.</summary>
/// <param name="Count">The number of timestamps, at least 1.</param>
/// <param name="OldestOpenSnapshot">A lower bound of all current and future snapshots on the requesting node (R28).</param>
/// <param name="IsForwarded">Whether a non-leader forwarded the request for a node that may not reach the leader. A request is forwarded
/// only once.</param>
internal sealed record TimestampsRequest(int Count, Timestamp OldestOpenSnapshot, bool IsForwarded) : MetadataMessage
{
    /// <summary>The version of the lock leases that the node has. It is zero below feature level 5.</summary>
    public ulong KnownLeases { get; init; }
}

internal sealed record StateRequest(ulong KnownVersion, TimeSpan WaitMax) : MetadataMessage;

/// <summary>Asks the metadata group's leader to apply a command.</summary>
/// <param name="Command">The command, which is idempotent.</param>
/// <param name="IsForwarded">Whether the request was forwarded, as in <see cref="TimestampsRequest"/>.</param>
internal sealed record ProposeRequest(MetadataCommand Command, bool IsForwarded = false) : MetadataMessage;

internal sealed record TimestampsAnswer(Timestamp First) : MetadataMessage
{
    /// <summary>The lock leases, read after the timestamps were issued, or null if the request knows them (R101).</summary>
    public LockLeases? Leases { get; init; }

    /// <summary>How long the node is to wait before its next request.</summary>
    public int PauseMilliseconds { get; init; }
}

internal sealed record StateAnswer(ClusterState? State) : MetadataMessage;

internal sealed record AppliedAnswer(MetadataOutcome Outcome) : MetadataMessage;

internal sealed record NotLeaderAnswer(string? LeaderNode) : MetadataMessage;

internal sealed record OutcomeUnknownAnswer : MetadataMessage;

internal sealed record NotKnownAnswer : MetadataMessage;
