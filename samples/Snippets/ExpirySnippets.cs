namespace ShardForge.Samples;

/// <summary>The expiry (TTL) example of docs/reading-and-writing.md.</summary>
public static class ExpirySnippets
{
    public static async Task<bool> WriteAsync(
        ShardForgeCluster db, byte[] session, byte[] data, byte[] code, byte[] user, byte[] lease, byte[] me)
    {
        // snippet: time-to-live
        await db.PutAsync(session, data, new WriteOptions { TimeToLive = TimeSpan.FromMinutes(20) });
        await db.WriteAsync(new WriteBatch().Put(code, user, TimeSpan.FromMinutes(5)));
        bool isMine = await db.CompareAndSetAsync(
            lease, null, me, new WriteOptions { TimeToLive = TimeSpan.FromSeconds(10) }, CancellationToken.None);
        // end
        return isMine;
    }
}
