using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Tests.Storage.Lsm;

internal sealed class ReadBufferTests
{
    [Test]
    public void The_buffer_does_not_retain_the_memory_of_one_large_block()
    {
        InMemoryFileSystem files = new();
        using IFile file = files.Open("/table", FileOpenMode.CreateNew);
        file.SetLength(9_000_000);
        using ReadBuffer buffer = new();
        foreach (int bytes in new[] { 4000, 8_000_000 })
        {
            Assert.Throws<CorruptionException>(
                () => buffer.Read(file, tableId: 1, new BlockHandle(16, bytes), endOffset: 0), "zeros are no block");
            Assert.That(buffer.HeldBytes, Is.GreaterThan(bytes));
            buffer.Forget();
            Assert.That(buffer.HeldBytes, Is.LessThan(1_000_000));
        }
    }
}
