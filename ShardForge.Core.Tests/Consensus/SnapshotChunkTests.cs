using ShardForge.Common;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.Snapshots;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests how the chunks of a snapshot become its files.</summary>
internal sealed class SnapshotChunkTests
{
    private static readonly string s_staged = Path.GetFullPath("/data/r2/2");

    [Test]
    public void R33_Repeated_and_empty_chunks_change_neither_the_durable_files_nor_their_totals([Range(1, 8)] int seed)
    {
        Random random = new(seed);
        (FaultyFileSystem files, IncomingSnapshot snapshot) = Prepare();
        (string Name, byte[] Bytes)[] sent = [.. ((string[])["a", "b/a", "b/c/a", "b/d", "e/a", "f"])
            .Select(name => (name, random.GetItems<byte>([1, 2, 3, 4, 5], 3 * random.Next(4))))];
        foreach ((string name, byte[] bytes) in sent)
        {
            for (int at = 0; at == 0 || at < bytes.Length; at += 3)
            {
                for (int i = bytes.Length == 0 ? 0 : random.Next(3); i > 0; i--)
                    snapshot.Write(files, name, at, default, isLastOfFile: false);
                for (int i = random.Next(3); i >= 0; i--)
                    snapshot.Write(files, name, at, bytes.AsSpan(at, Math.Min(3, bytes.Length)), at + 3 >= bytes.Length);
            }
        }

        snapshot.Complete(files);
        files.PowerCut(seed);

        byte[] all = [.. sent.SelectMany(static file => file.Bytes)];
        Assert.That((snapshot.Bytes, snapshot.FileCount, snapshot.Crc), Is.EqualTo(((long)all.Length, sent.Length, Crc32C.Compute(all))));
        Assert.That(SnapshotFileThread.List(files, s_staged), Is.EqualTo(sent.Select(static file => (file.Name, (long)file.Bytes.Length))));
        foreach ((string name, byte[] bytes) in sent)
        {
            using IFile file = files.Open(Path.Combine([s_staged, .. name.Split('/')]), FileOpenMode.Read);
            byte[] read = new byte[bytes.Length];
            file.Read(read, 0);
            Assert.That(read, Is.EqualTo(bytes), name);
        }
    }

    [TestCase("a", 1)]
    [TestCase("a", 4)]
    [TestCase("b", 0)]
    [TestCase("b", 3)]
    public void A_chunk_that_does_not_continue_the_open_file_is_refused_and_leaves_it_incomplete(string name, long offset)
    {
        (FaultyFileSystem files, IncomingSnapshot snapshot) = Prepare();
        snapshot.Write(files, "a", 0, "abc"u8, isLastOfFile: false);

        Assert.That(() => snapshot.Write(files, name, offset, "xyz"u8, isLastOfFile: true), Throws.InstanceOf<InvalidDataException>());
        Assert.That(() => snapshot.Complete(files), Throws.InstanceOf<InvalidDataException>());

        snapshot.Write(files, "a", 3, "def"u8, isLastOfFile: true);
        Assert.That((snapshot.Bytes, snapshot.FileCount, snapshot.Crc), Is.EqualTo((6L, 1, Crc32C.Compute("abcdef"u8))));
    }

    [Test]
    public async Task R242_A_chunk_belongs_to_a_transfer_only_with_both_its_sender_and_its_number()
    {
        await using HandMadeLeader leader = await QuietGroup.FollowAsync();
        await leader.BeginSnapshotAsync(2, transfer: 5, index: 9, indexTerm: 2);
        foreach ((int sender, long transfer, SnapshotResult result) in
            new[] { (2, 5L, SnapshotResult.Rejected), (0, 4, SnapshotResult.Rejected), (0, 5, SnapshotResult.Accepted) })
        {
            RaftAnswer answer = await leader.SendChunkAsync(0, transfer, "state", 0, "abc", sender: sender);
            Assert.That((SnapshotResult)answer.Body.Span[0], Is.EqualTo(result), $"transfer {transfer} of replica {sender}");
        }
    }

    private static (FaultyFileSystem Files, IncomingSnapshot Snapshot) Prepare()
    {
        FaultyFileSystem files = new();
        IncomingSnapshot snapshot = new(new(1), transfer: 1, new(5), new(1), generation: 2, s_staged);
        snapshot.Prepare(files);
        return (files, snapshot);
    }
}
