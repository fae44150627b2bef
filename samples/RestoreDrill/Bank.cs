using System.Globalization;

namespace ShardForge.Samples.RestoreDrill;

/// <summary>Accounts with balances in cents. Transfers move money between them, so the total never changes.</summary>
internal sealed class Bank(ShardForgeCluster db)
{
    public const int AccountCount = 2_000;
    public const long StartBalance = 1_000_00;
    private const string Prefix = "account/";

    public static async Task OpenAccountsAsync(ShardForgeCluster db)
    {
        foreach (int[] some in Enumerable.Range(0, AccountCount).Chunk(500))
        {
            WriteBatch batch = new();
            foreach (int account in some)
                batch.Put(KeyOf(account), StartBalance.ToString(CultureInfo.InvariantCulture));
            await db.WriteAsync(batch);
        }
    }

    public Task TransferAsync(int from, int to, long amount, CancellationToken cancellationToken) => db.RunInTransactionAsync(
        async (transaction, token) =>
        {
            long left = Parse(await transaction.GetStringAsync(KeyOf(from), token)), right = Parse(
                await transaction.GetStringAsync(KeyOf(to), token));
            if (left < amount || from == to)
                return;
            await transaction.PutAsync(KeyOf(from), (left - amount).ToString(CultureInfo.InvariantCulture), token);
            await transaction.PutAsync(KeyOf(to), (right + amount).ToString(CultureInfo.InvariantCulture), token);
        },
        cancellationToken: cancellationToken);

    /// <summary>Counts the accounts and adds up their balances, in one snapshot.</summary>
    public async Task<(int Accounts, long Sum)> CountAsync()
    {
        int accounts = 0;
        long sum = 0;
        await foreach ((_, string balance) in db.ScanStringsAsync(Prefix))
        {
            accounts++;
            sum += Parse(balance);
        }

        return (accounts, sum);
    }

    /// <summary>Deletes the second half of the accounts, as an operator might by mistake.</summary>
    public ValueTask<long> DeleteHalfAsync() => db.DeleteRangeAsync(KeyOf(AccountCount / 2), KeyOf(AccountCount));

    private static string KeyOf(int account) => string.Create(CultureInfo.InvariantCulture, $"{Prefix}{account:D6}");

    private static long Parse(string? balance) => balance is null ? 0 : long.Parse(balance, CultureInfo.InvariantCulture);
}
