using ShardForge.Common;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.Execution;

internal sealed class WorkSpaceTests
{
    [Test]
    public void The_files_of_a_test_cluster_do_not_keep_every_temporary_file()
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
