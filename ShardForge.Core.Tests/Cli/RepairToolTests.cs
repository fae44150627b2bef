using ShardForge.Admin;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Cli;

/// <summary>A repair leaves no index that disagrees with its table, and asks before it goes on without a manifest.</summary>
[Category("Slow")]
public sealed class RepairToolTests
{
    [Test]
    public async Task The_indexes_agree_with_their_table_after_a_repair_has_lost_rows([Values] bool byCommand)
    {
        using TempFolder data = new(), root = new();
        string repaired = Path.Combine(root, "repaired"), table = await FillAsync(data);
        await using (FileStream file = File.Open(table, FileMode.Open))
        {
            file.Position = file.Length / 3;
            await file.WriteAsync(new byte[16]);
        }

        if (byCommand)
        {
            ToolRun run = await ToolRun.CallAsync("repair", repaired, "--data", data);
            Assert.That(run.Code, Is.EqualTo(ExitCode.Difference), run.Error);
            Assert.That(run.Error, Does.Contain("were rebuilt"));
        }
        else
        {
            await using StoppedNode node = await StoppedNode.OpenAsync(data, encryption: null);
            await node.RepairAsync(repaired);
        }

        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = repaired });
        ConsistencyReport found = await db.Admin.CheckAsync();
        Assert.That(found.Problems, Is.Empty);
        Assert.That(found.Rows, Is.InRange(1, 1_999));
        Assert.That(db.FindProblem(HealthProblemKinds.RepairUnchecked), Is.Null);
    }

    [Test]
    public async Task A_repair_without_a_manifest_needs_consent()
    {
        using TempFolder data = new(), root = new();
        string repaired = Path.Combine(root, "repaired");
        Array.ForEach(Directory.GetFiles(Path.GetDirectoryName(await FillAsync(data))!, "MANIFEST*"), File.Delete);

        ToolRun refused = await ToolRun.CallAsync("repair", repaired, "--data", data);
        Assert.That((refused.Code, Directory.Exists(repaired)), Is.EqualTo((ExitCode.Failed, false)), refused.Error);
        Assert.That(refused.Error, Does.Contain("--without-manifest"));
        ToolRun run = await ToolRun.CallAsync("repair", repaired, "--without-manifest", "--data", data);
        Assert.That(run.Code, Is.EqualTo(ExitCode.Difference), run.Error);
        Assert.That(await ToolRun.ReadAsync("sql", "select count(*) from t", "--data", repaired), Is.EqualTo("2000\n"));
    }

    /// <returns>The SSTable with the rows.</returns>
    private static async Task<string> FillAsync(string data)
    {
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { DataDirectory = data, ShardCount = 1 }))
        {
            await db.RunAsync("create table t (id int primary key, code int unique, note text)");
            await db.RunAsync("insert into t select n, -n, md5(n::text) || md5((-n)::text) || md5(n || 'x') "
                + "from generate_series(1, 2000) n");
            await db.Admin.CompactAsync();
        }

        return Directory.GetFiles(data, "*.sst", SearchOption.AllDirectories).MaxBy(static file => new FileInfo(file).Length)!;
    }
}
