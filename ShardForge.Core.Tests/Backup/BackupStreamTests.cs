using System.Security.Cryptography;
using ShardForge.Backup;
using ShardForge.Backup.Archive;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Backup.WrittenChain;

namespace ShardForge.Tests.Backup;

/// <summary>Tests the way of the rows into a store: the archive's buffer, the upload of SSTables, and their encryption.</summary>
public sealed class BackupStreamTests
{
    private const int Frame = SealedFormat.FrameBytesMax, Header = SealedFormat.HeaderBytes;
    private const int Overhead = SealedFormat.LengthBytes + SealedFormat.TagBytes;

    [Test]
    public async Task An_encrypted_object_has_one_frame_for_each_mebibyte([Values(0, 1, Frame, Frame + 1, 2 * Frame)] int length)
    {
        BackupKey key = await BackupKey.NewAsync(Key("k"), default);
        byte[] plain = RandomNumberGenerator.GetBytes(length), stored = await SealedBytes.SealAsync(plain, key, "name", default);
        Assert.That(stored, Has.Length.EqualTo(Header + length + (Math.Max(1, (length + Frame - 1) / Frame) * Overhead)));
        Assert.That((await SealedBytes.OpenAsync(stored, key, "name", default)).SequenceEqual(plain));
        Assert.That((await SealedBytes.SealAsync(plain, key, "name", default))[^16..], Is.Not.EqualTo(stored[^16..]));
    }

    [Test]
    public async Task An_encrypted_object_that_is_cut_extended_reordered_or_renamed_is_corrupt()
    {
        BackupKey key = await BackupKey.NewAsync(Key("k"), default);
        byte[] stored = await SealedBytes.SealAsync(new byte[(2 * Frame) + 1], key, "name", default);
        const int Second = Header + Frame + Overhead, Third = Second + Frame + Overhead;
        Func<byte[]>[] changes =
        [
            () => [], () => stored[..Header], () => stored[..Second], () => stored[..^1], () => [.. stored, 0],
            () => [.. stored[..Header], .. stored[Second..Third], .. stored[Header..Second], .. stored[Third..]],
            () => With(0, 0), () => With(4, 2), () => With(Header + 3, 0x40), () => With(Header + 3, 0x80)[..Second],
        ];
        foreach ((int at, Func<byte[]> change) in changes.Index())
            await Assert.ThatAsync(() => OpenAsync(change(), "name"), Throws.TypeOf<CorruptionException>(), $"change {at}");
        await Assert.ThatAsync(() => OpenAsync(stored, "other"), Throws.TypeOf<CorruptionException>());

        Task OpenAsync(byte[] bytes, string name) => SealedBytes.OpenAsync(bytes, key, name, default).AsTask();

        byte[] With(int at, byte value) => [.. stored.AsSpan(0, at), value, .. stored.AsSpan(at + 1)];
    }

    [Test]
    public async Task A_wrapped_key_of_another_form_or_length_counts_as_a_wrong_key()
    {
        BackupEncryption passphrase = BackupEncryption.FromPassphrase("secret"), service = Key("k");
        (BackupEncryption, byte[])[] keys =
        [
            (passphrase, []), (passphrase, [1, .. new byte[80]]), (passphrase, [1, 255, 255, 255, 127, .. new byte[76]]),
            (service, await service.Wrapper.WrapAsync(new byte[16])),
        ];
        foreach ((BackupEncryption encryption, byte[] wrapped) in keys)
        {
            Assert.That(await BackupKey.FitsAsync(encryption, new("k", wrapped), default), Is.False);
            await Assert.ThatAsync(
                () => BackupKey.OfAsync(encryption, "b", new("k", wrapped), default).AsTask(), Throws.TypeOf<ConfigurationException>());
        }
    }

    [Test]
    public async Task An_upload_and_its_callback_hold_up_the_next_table_the_end_and_the_disposal(
        [Values("add", "finish", "dispose")] string call, [Values] bool isCallback)
    {
        TaskCompletionSource held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        WrittenChain chain = new() { Requesting = isCallback ? null : _ => held.Task };
        await using RunWriter run = new(chain, "f", key: null, tableBytesMax: 1) { Stored = isCallback ? (_, _) => held.Task : null };
        await run.AddAsync(Row("a", Hour(0)), default);
        if (call != "finish")
            await run.AddAsync(Row("b", Hour(0)), default);
        Task waiting = call == "add" ? run.AddAsync(Row("c", Hour(0)), default).AsTask()
            : call == "finish" ? run.FinishAsync(default) : run.DisposeAsync().AsTask();
        await Task.Delay(30);
        bool isEarly = waiting.IsCompleted;
        held.SetException(new IOException());
        Assert.That(isEarly, Is.False);
        await Assert.ThatAsync(() => waiting, call == "dispose" ? Throws.Nothing : Throws.TypeOf<IOException>());
    }

    [Test]
    public void The_archive_takes_what_all_feeds_have_passed_and_a_full_buffer_holds_the_feeds_until_then()
    {
        ArchiveBuffer buffer = new(feedCount: 2, Hour(0), bytesMax: 1_000);
        Assert.That(buffer.Add(0, Hour(2), [Row("b", Hour(1)), Row("b", Hour(2))]).IsCompleted);
        Task full = buffer.Add(0, Hour(4), [Row("c", Hour(3), new string('x', 2_000))]);
        Task other = buffer.Add(1, Hour(2), [Row("a", Hour(1))]);
        Assert.That((full.IsCompleted, other.IsCompleted, buffer.Reached), Is.EqualTo((false, false, Hour(2))));
        Assert.That(buffer.Take(out Timestamp upTo).Select(static row => (TestData.Text(row.Key), row.Version.Commit)),
            Is.EqualTo(new[] { ("a", Hour(1)), ("b", Hour(2)), ("b", Hour(1)) }));
        Assert.That((full.IsCompleted, other.IsCompleted, upTo), Is.EqualTo((true, true, Hour(2))));
        Assert.That(buffer.Add(1, Hour(3), []).IsCompleted, Is.False, "the large row is still there");
        Assert.That(buffer.Take(out _), Has.Count.EqualTo(1));
        Assert.That(buffer.Bytes, Is.Zero);

        Task omitted = buffer.AddOmitted(1, Hour(5));
        Assert.That((buffer.HasOmitted, buffer.TakeOmitted(Hour(4)) is null, omitted.IsCompleted), Is.EqualTo((false, true, false)));
        Assert.That(buffer.Add(0, Hour(5), []).IsCompleted && buffer.HasOmitted);
        Assert.That(buffer.TakeOmitted(Hour(5)), Is.EqualTo(Hour(5)));
        Assert.That((buffer.HasOmitted, buffer.TakeOmitted(Hour(5)) is null, omitted.IsCompleted), Is.EqualTo((false, true, true)));
    }
}
