using System.Diagnostics;
using System.Security.Cryptography;
using Azure.Storage;
using Azure.Storage.Blobs;
using ShardForge.Backup;

namespace ShardForge.Tests.ObjectStores;

/// <summary>Tests objects that are larger than the largest possible buffer.</summary>
public sealed class LongObjectTests
{
    private const long ObjectBytes = (5L * 1024 * 1024 * 1024 / 2) + 1;

    [Test]
    [Explicit("Writes 2.5 GiB to the temporary folder.")]
    public async Task An_object_of_several_GiB_is_stored_intact([Values(StoreKind.S3, StoreKind.Azure)] StoreKind kind)
    {
        Uri address = kind == StoreKind.S3 ? Servers.S3 : new Uri(Servers.Azure, $"{Servers.AzureAccount}/long");
        using S3ObjectStore? s3 = kind == StoreKind.S3 ? new S3ObjectStore($"s3://{Servers.Bucket}/long") : null;
        BlobContainerClient container = new(address, new StorageSharedKeyCredential(Servers.AzureAccount, Servers.AzureKey));
        if (s3 is null)
            await container.CreateIfNotExistsAsync();
        IObjectStore store = s3 ?? (IObjectStore)new AzureBlobObjectStore(container);

        Stopwatch watch = Stopwatch.StartNew();
        await store.PutAsync("a", new LongStream(ObjectBytes), onlyIfAbsent: true);
        await TestContext.Out.WriteLineAsync($"{kind}: written in {watch.Elapsed}");
        watch.Restart();
        await using (Stream stream = await store.OpenReadAsync("a"))
            Assert.That(await SHA256.HashDataAsync(stream), Is.EqualTo(await SHA256.HashDataAsync(new LongStream(ObjectBytes))));
        using Process process = Process.GetCurrentProcess();
        await TestContext.Out.WriteLineAsync($"{kind}: read in {watch.Elapsed}; {process.PeakWorkingSet64 >> 20} MiB of memory at most");
        await store.DeleteAsync("a");
    }

    /// <summary>Bytes that do not repeat at the borders of parts.</summary>
    private sealed class LongStream(long bytes) : OnceStream(Null)
    {
        private static readonly byte[] s_pattern = RandomNumberGenerator.GetBytes(1_000_003);

        private long _at;

        public override int Read(byte[] buffer, int offset, int count)
        {
            int from = (int)(_at % s_pattern.Length), read = (int)Math.Min(Math.Min(count, s_pattern.Length - from), bytes - _at);
            s_pattern.AsSpan(from, read).CopyTo(buffer.AsSpan(offset));
            _at += read;
            return read;
        }
    }
}
