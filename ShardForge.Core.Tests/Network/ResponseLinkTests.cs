using NUnit.Framework;
using ShardForge.Network;

namespace ShardForge.Tests.Network;

/// <summary>
/// When two nodes have links in both directions, each sends both its requests and its responses on its own outgoing link.
/// </summary>
[TestFixture(TransportKind.InMemory)]
[TestFixture(TransportKind.Tcp)]
internal sealed class ResponseLinkTests(TransportKind kind)
{
    [Test]
    public async Task A_response_uses_the_outgoing_link_of_the_responding_node()
    {
        await using PeerWorld world = new(kind);
        PeerNetwork node = world.Add("node-1");
        await using RawPeer asking = await RawPeer.DialAsync(world.Transport(0), node.ListenEndPoint!);

        // Without an outgoing link, the response uses the connection of the request.
        await asking.WriteAsync(asking.Frame(FrameKind.Request, "a"u8, correlation: 1));
        Assert.That((await asking.ReadAsync())!.Value.Header.Correlation, Is.EqualTo(1));

        await using RawPeer linked = await LinkAsync(world, node);
        await asking.WriteAsync(asking.Frame(FrameKind.Request, "b"u8, correlation: 2, FrameFlags.Whole | FrameFlags.AnswerByOwnLink));

        (FrameHeader header, byte[] payload) = (await linked.ReadAsync())!.Value;
        Assert.That((header.Kind, header.Correlation, payload), Is.EqualTo((FrameKind.Reply, 2UL, "b"u8.ToArray())));
    }

    [Test]
    public async Task A_pong_uses_the_outgoing_link_only_if_its_ping_allows_that()
    {
        await using PeerWorld world = new(kind);
        PeerNetwork node = world.Add("node-1");
        await using RawPeer pinging = await RawPeer.DialAsync(world.Transport(0), node.ListenEndPoint!);
        await using RawPeer linked = await LinkAsync(world, node);

        await pinging.WriteAsync(pinging.Frame(FrameKind.Ping, [], correlation: 1, code: FrameReader.PongByOwnLink));
        await pinging.WriteAsync(pinging.Frame(FrameKind.Ping, [], correlation: 2, code: 0));

        FrameHeader shared = (await linked.ReadAsync())!.Value.Header, direct = (await pinging.ReadAsync())!.Value.Header;
        Assert.That((shared.Kind, shared.Correlation, direct.Kind, direct.Correlation),
            Is.EqualTo((FrameKind.Pong, 1UL, FrameKind.Pong, 2UL)));
    }

    [Test]
    public async Task A_node_accepts_responses_on_the_outgoing_link_of_its_peer()
    {
        await using PeerWorld world = new(kind);
        PeerNetwork node = world.Add("node-1");
        await using RawPeer answering = await RawPeer.DialAsync(world.Transport(0), node.ListenEndPoint!);
        await using RawPeer linked = await LinkAsync(world, node);

        Task<byte[]> asked = node.AskAsync("raw", "a"u8.ToArray());
        ulong correlation = (await linked.ReadAsync())!.Value.Header.Correlation;
        await answering.WriteAsync(answering.Frame(FrameKind.Reply, "b"u8, correlation, code: (ushort)ReplyStatus.Answered));

        Assert.That(await asked, Is.EqualTo("b"u8.ToArray()));
    }

    [Test]
    public async Task A_response_on_another_link_is_allowed_only_while_that_link_exists()
    {
        await using PeerWorld world = new(kind);
        PeerNetwork node = world.Add("node-1");
        await using RawPeer linked = await LinkAsync(world, node);
        Task<byte[]> before = node.AskAsync("raw", "a"u8.ToArray());
        Assert.That((await linked.ReadAsync())!.Value.Header.Flags, Is.EqualTo(FrameFlags.Whole));

        RawPeer answering = await RawPeer.DialAsync(world.Transport(0), node.ListenEndPoint!);
        FrameHeader asked;
        Task<byte[]> call;
        do
        {
            call = node.AskAsync("raw", "b"u8.ToArray());
            asked = (await linked.ReadAsync())!.Value.Header;
        }
        while (asked.Flags == FrameFlags.Whole);

        // The response may have been sent on the closed connection, so the request counts as possibly handled.
        await answering.DisposeAsync();
        PeerUnavailableException lost = (await Assert.ThrowsAsync<PeerUnavailableException>(() => call))!;
        Assert.That((lost.Failure, lost.MayHaveBeenSent), Is.EqualTo((PeerFailure.LinkLost, true)));
        await Assert.ThrowsAsync<PeerUnavailableException>(() => before);

        // The link itself stays.
        Task<byte[]> after = node.AskAsync("raw", "c"u8.ToArray());
        asked = (await linked.ReadAsync())!.Value.Header;
        Assert.That(asked.Flags, Is.EqualTo(FrameFlags.Whole));
        await linked.WriteAsync(linked.Frame(FrameKind.Reply, "d"u8, asked.Correlation, code: (ushort)ReplyStatus.Answered));
        Assert.That(await after, Is.EqualTo("d"u8.ToArray()));
    }

    private static async Task<RawPeer> LinkAsync(PeerWorld world, PeerNetwork node)
    {
        using ITransportListener listener = world.Transport(1).Listen(PeerWorld.AnyPort);
        node.SetAddress("raw", listener.EndPoint);
        RawPeer linked = await RawPeer.AcceptAsync(listener, "raw");
        await PeerWorld.UntilAsync(() => node.IsConnected("raw"));
        return linked;
    }
}
