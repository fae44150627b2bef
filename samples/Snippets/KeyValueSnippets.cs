namespace ShardForge.Samples;

/// <summary>The first example of docs/reading-and-writing.md.</summary>
public static class KeyValueSnippets
{
    public static async Task ReadAndWriteAsync(ShardForgeCluster db)
    {
        // snippet: keys
        await db.PutAsync("user/42", "Ada");
        Console.WriteLine(await db.GetStringAsync("user/42"));                      // Ada
        await foreach ((string key, string value) in db.ScanStringsAsync("user/"))
            Console.WriteLine($"{key} = {value}");                                  // user/42 = Ada
        await db.DeleteAsync("user/42");
        // end
    }
}
