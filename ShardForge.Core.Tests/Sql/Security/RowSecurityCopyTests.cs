using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Security;

public sealed class RowSecurityCopyTests
{
    [Test]
    public async Task Copy_sends_only_the_rows_that_the_policies_show_and_loads_none()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection tenant = await node.OpenAsync("""
            create role tenant; create table notes (id int); insert into notes values (1), (2); grant all on notes to tenant;
            alter table notes enable row level security; create policy first on notes using (id = 1); set role tenant
            """);
        await using MemoryStream sent = new(), given = new([.. "1\n"u8]);

        Assert.That(await tenant.CopyToAsync("copy notes to stdout", sent), Is.EqualTo(1));
        Assert.That(await tenant.CopyFromAsync("copy notes from stdin", given).StateAsync(), Is.EqualTo("0A000"));
    }
}
