using ShardForge;
using ShardForge.Storage;

ShardForgeConfig config = new() { DataDirectory = args[0], StorageEngine = StorageEngines.Parse("rocksdb"), LocalAdministration = false };
await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config))
{
    await db.PutAsync("key", "value");
    await db.Admin.CompactAsync();
}

await using ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config);
string value = await again.GetStringAsync("key");
Console.WriteLine($"{config.StorageEngine.Name}: {value}");
return value == "value" && (await again.Admin.VerifyAsync()).IsIntact ? 0 : 1;
