using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Testing;

namespace ShardForge.Tests.Encryption;

public sealed class SealedFileTests
{
    private const int Page = SealedLayout.DataBytes;

    [Test]
    public async Task A_sealed_file_behaves_like_a_plain_one([Range(1, 4)] int seed)
    {
        Random random = new(seed);
        InMemoryFileSystem plain = new();
        SealedFileSystem files = SealedFileSystem.Temporary(new InMemoryFileSystem());
        using IFile model = plain.Open("/f", FileOpenMode.CreateNew);
        IFile file = files.Open("/f", FileOpenMode.CreateNew);
        for (int step = 0; step < 300; step++)
        {
            long offset = random.Next(3) == 0 ? model.Length : Draw(6);
            byte[] bytes = new byte[Draw(step % 50 == 0 ? 300 : 3)];
            random.NextBytes(bytes);
            int kind = random.Next(8);
            foreach (IFile each in (IFile[])[model, file])
            {
                if (kind == 0)
                    each.SetLength(offset);
                else if (kind == 1)
                    each.Preallocate(offset);
                else if (bytes.Length > 0)
                    each.Write(bytes, offset);
            }

            if (kind == 2)
            {
                file.Dispose();
                file = files.Open("/f", FileOpenMode.ReadWrite);
            }

            Assert.That(file.Length, Is.EqualTo(model.Length), $"step {step}");
            (offset, int wanted) = (Draw(6), Draw(step % 10 == 0 ? 320 : 3));
            byte[] expected = new byte[wanted], found = new byte[wanted], queued = new byte[wanted];
            int[] bytesRead = [0];
            int read = model.Read(expected, offset);
            await files.ReadAsync(new FileRead[] { new(file, offset, queued) }, bytesRead);
            Assert.That((file.Read(found, offset), bytesRead[0]), Is.EqualTo((read, read)), $"step {step}");
            Assert.That(found.SequenceEqual(expected) && queued.SequenceEqual(expected), $"step {step}");
        }

        file.Dispose();

        int Draw(int pages) => Math.Max(0, (random.Next(pages) * Page) + (random.Next(2) == 0 ? random.Next(-1, 2) : random.Next(Page)));
    }

    [Test]
    public void A_changed_or_moved_page_reads_as_zeros_and_a_changed_header_hides_all()
    {
        InMemoryFileSystem stored = new();
        SealedFileSystem files = SealedFileSystem.Temporary(stored);
        DurableFile.Write(files, "/f", Enumerable.Repeat((byte)7, 4 * Page).ToArray());
        using IFile raw = stored.Open("/f", FileOpenMode.ReadWrite);
        byte[] page = new byte[SealedLayout.PageBytes];
        raw.Read(page, SealedLayout.OffsetOfPage(0));
        raw.Write(page, SealedLayout.OffsetOfPage(1));
        raw.Write("changed"u8, SealedLayout.OffsetOfPage(3) + 100);
        Assert.That(Pages(), Is.EqualTo("7 0 7 0"));

        // This is the id of the key, which must not pass for that of an unknown one.
        raw.Write("id"u8, 14);
        Assert.That(Pages(), Is.EqualTo("0 0 0 0"));

        string Pages()
        {
            using IFile file = files.Open("/f", FileOpenMode.Read);
            byte[] bytes = new byte[file.Length];
            file.Read(bytes, 0);
            return string.Join(' ', bytes.Chunk(Page).Select(static each => each.Distinct().Single()));
        }
    }

    [Test]
    public void An_append_that_is_retried_after_a_full_disk_keeps_the_bytes_before_it()
    {
        FaultyFileSystem stored = new();
        using IFile file = SealedFileSystem.Temporary(stored).Open("/f", FileOpenMode.CreateNew);
        file.Write("first"u8, 0);
        stored.FailWhen(static operation => operation.Kind == FileOperationKind.Write, FileFault.DiskFull);
        Assert.Throws<IOException>(() => file.Write("second"u8, 5));
        stored.FailNothing();
        file.Write("second"u8, 5);
        byte[] bytes = new byte[20];
        Assert.That(bytes[..file.Read(bytes, 0)], Is.EqualTo("firstsecond"u8.ToArray()));
    }
}
