namespace ShardForge.Tests.Simulation;

/// <summary>Contended appends to a large value, beside reads of the whole and of ranges (R147, R148).</summary>
internal sealed class DocumentWorkload(Dice dice) : Workload
{
    private readonly string _preface = dice.Letters(dice.Pick(12_000, 40_000));
    private readonly Outcomes _lines = new("line of the document");

    public override IEnumerable<Func<Client, Task>> Roles => [UseAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await sql.QueryAsync("create table documents (id int primary key, views int, body text)");
        await sql.QueryAsync("insert into documents values (1, 0, $1)", _preface);
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql) => _lines.Check(await ReadAsync(sql, skipped: 0));

    private async Task UseAsync(Client client)
    {
        if (client.Dice.OneIn(3))
        {
            int id = _lines.Add();
            _lines[id] = await client.SqlAsync($"appends line {id}", CallKind.Writes,
                sql => sql.QueryAsync("update documents set body = body || $1::text where id = 1", $" {id}"));
            return;
        }

        await client.SqlAsync("reads the document", CallKind.Writes, async sql =>
        {
            await ReadAsync(sql, client.Dice.Below(_preface.Length));
            await sql.QueryAsync("update documents set views = views + 1 where id = 1");
        });
    }

    private async Task<string[]> ReadAsync(ISqlSession sql, int skipped)
    {
        string[] expected = [.. _lines.Acknowledged.Select(static id => $"{id}")];
        string[] parts = (await sql.QueryAsync("select substr(body, $1::int) from documents where id = 1", skipped + 1))[0][0]!.Split(' ');
        if (parts[0] != _preface[skipped..] || expected.Except(parts).Any())
            Report.Fail($"From position {skipped} on, the document has another text or lacks an acknowledged line.");
        return parts[1..];
    }
}
