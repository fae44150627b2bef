using ShardForge.Common;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Execution;

internal sealed class WorkSpaceTests
{
    [Test]
    public void The_test_file_system_does_not_retain_every_deleted_temporary_file()
    {
        FaultyFileSystem files = new();
        WorkSpace space = new(files, Path.GetFullPath("/tmp"), bytesMax: 0) { IsInMemory = false, HasRoomFor = static _ => true };
        for (int i = 0; i < 1_000; i++)
        {
            IFile file = space.CreateFile();
            file.Write([1], 0);
            file.Dispose();
            files.Delete(file.Path);
        }

        Assert.That(files.RememberedCount, Is.LessThan(500));
    }
}
