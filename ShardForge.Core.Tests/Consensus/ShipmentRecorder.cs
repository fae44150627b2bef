using System.Collections.Concurrent;
using System.Text;
using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Tests.Consensus;

/// <summary>Stands in for a leader's node: sends hand-built shipments to a follower and records its replies.</summary>
internal sealed class ShipmentRecorder : IRaftLinkHandler
{
    private const int Sender = 0;
    private readonly HandMadeLeader _leader;
    private readonly IRaftLink _link;
    private readonly ConcurrentQueue<(ShipmentTag Tag, Term Term, long Number)> _came = new();

    public ShipmentRecorder(HandMadeLeader leader)
    {
        _leader = leader;
        _link = leader.Harness.Hub.CreateLink(DotNextHarness.NodeOf(Sender));
        _link.Register(this);
    }

    /// <summary>The indexes that the follower acknowledged, in order. A refusal is recorded as 0.</summary>
    public long[] Taken => [.. _came.Where(static part => part.Tag == ShipmentTag.Ack).Select(static part => part.Number)];

    /// <summary>Returns the acknowledged indexes of one term.</summary>
    public long[] TakenIn(long term) =>
        [.. _came.Where(part => part.Tag == ShipmentTag.Ack && part.Term == new Term(term)).Select(static part => part.Number)];

    /// <summary>The heartbeats that the follower acknowledged.</summary>
    public long[] Heard => [.. _came.Where(static part => part.Tag == ShipmentTag.HeartbeatAck).Select(static part => part.Number)];

    public void ShipEntries(long term, long previous, long previousTerm, long commit, params long[] entryTerms) =>
        Send(EntriesOf(term, previous, previousTerm, commit, entryTerms));

    public void ShipBeat(long term, long sentAt, long commit = 0)
    {
        PeerBuffer message = RaftShipment.Create(64, default);
        RaftShipment.WriteBeat(message,
            new HeartbeatItem(
                "", ShipmentTag.Heartbeat, _leader.Header(RaftMessageKind.Shipment, term, Sender), sentAt, new LogIndex(commit)));
        Send(message);
    }

    public void ShipConfiguration(long term, long previous, long previousTerm)
    {
        PeerBuffer message = RaftShipment.Create(256, default);
        RaftAppendHead head = new() { Previous = new LogIndex(previous), PreviousTerm = new Term(previousTerm) };
        RaftShipment.WriteEntries(
            message, _leader.Header(RaftMessageKind.Shipment, term, Sender), head,
            [new(new Term(term), RaftEntryKind.Configuration, _leader.Harness.Configuration.Encode())]);
        Send(message);
    }

    public PeerBuffer EntriesOf(long term, long previous, long previousTerm, long commit, params long[] entryTerms)
    {
        PeerBuffer message = RaftShipment.Create(256, default);
        RaftAppendHead head = new() { Previous = new LogIndex(previous), PreviousTerm = new Term(previousTerm), Commit = new LogIndex(commit) };
        ReplicaLogEntry[] entries = [.. entryTerms.Select((entryTerm, i) =>
            new ReplicaLogEntry(new Term(entryTerm), RaftEntryKind.Command, Encoding.UTF8.GetBytes($"{previous + 1 + i}@{entryTerm}")))];
        RaftShipment.WriteEntries(message, _leader.Header(RaftMessageKind.Shipment, term, Sender), head, entries);
        return message;
    }

    public void Send(PeerBuffer message) => Assert.That(_link.TrySend(DotNextHarness.NodeOf(1), message, isUrgent: false));

    /// <summary>Waits for <paramref name="count"/> acknowledgements or refusals of entries.</summary>
    public async Task<long[]> WaitTakenAsync(int count)
    {
        await _leader.Harness.WaitUntilAsync(() => Taken.Length >= count, $"{count} answers to entries");
        return Taken;
    }

    public async Task WaitHeardAsync(long sentAt) =>
        await _leader.Harness.WaitUntilAsync(() => Heard.Contains(sentAt), $"the answer to beat {sentAt}");

    public ValueTask<PeerBuffer> HandleAsync(string from, ReadOnlyMemory<byte> message, CancellationToken cancellationToken) =>
        throw new PeerUnavailableException(PeerFailure.NoHandler, mayHaveLeft: false, "Nobody answers here.");

    public void Take(string from, ReadOnlyMemory<byte> message)
    {
        for (ReadOnlyMemory<byte> rest = message[RaftShipment.HeaderBytes..]; !rest.IsEmpty;)
        {
            ShipmentTag tag = RaftShipment.ReadHeader(rest.Span, out RaftHeader header);
            rest = rest[RaftShipment.PartHeaderBytes..];
            long number = tag == ShipmentTag.Ack
                ? RaftShipment.ReadAck(rest.Span, out _).Value
                : RaftShipment.ReadBeat(rest.Span).SentAt;
            rest = rest[(tag == ShipmentTag.Ack ? RaftShipment.AckBytes : RaftShipment.BeatBytes)..];
            _came.Enqueue((tag, header.Term, number));
        }
    }
}
