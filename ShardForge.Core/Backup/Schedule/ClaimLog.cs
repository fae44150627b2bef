using System.Globalization;
using ShardForge.Backup.Catalog;

namespace ShardForge.Backup.Schedule;

/// <summary>One generation of a chain's ownership (R268).</summary>
/// <param name="Token">A random text, which the cluster has stored before it wrote the claim.</param>
/// <param name="Objections">How often a running owner has taken the chain back so far.</param>
/// <param name="IsLast">Whether its writer was about to stop.</param>
internal sealed record ChainClaim(string Token, int Objections, bool IsLast);

/// <summary>The claims that a cluster and its copies have written to a chain. The one with the highest number counts.</summary>
/// <remarks><code>chain/claims/cluster/number     written only if it is absent, so one of two writers gets each number</code></remarks>
internal sealed class ClaimLog(IObjectStore store, string chain, string cluster)
{
    // A running owner looks for the number after its own, so that claim has to stay for a while.
    private const int KeptCount = 16, ClaimBytesMax = 1_024;

    private readonly string _prefix = $"{chain}/claims/{cluster}/";

    /// <summary>Returns the numbers in ascending order, and the newest claim, which is null if it is missing or corrupt.</summary>
    public async Task<(List<long> Numbers, ChainClaim? Newest)> ReadAsync(CancellationToken cancellationToken)
    {
        List<long> numbers = [];
        await foreach (StoredObject found in store.ListAsync(_prefix, cancellationToken).ConfigureAwait(false))
        {
            if (long.TryParse(found.Name.AsSpan(_prefix.Length), NumberStyles.None, CultureInfo.InvariantCulture, out long number))
                numbers.Add(number);
        }

        try
        {
            return (numbers, numbers is [.., long last] && await FindAsync(last, cancellationToken).ConfigureAwait(false) is { } bytes
                ? CheckedJson.Read(NameOf(last), bytes, ScheduleJson.Default.ChainClaim) : null);
        }
        catch (CorruptionException)
        {
            return (numbers, null);
        }
    }

    public async Task<bool> HasAsync(long number, CancellationToken cancellationToken) =>
        await FindAsync(number, cancellationToken).ConfigureAwait(false) is not null;

    /// <summary>Writes the claim after those that were read, unless another writer has been faster.</summary>
    public async Task TryAppendAsync(List<long> numbers, ChainClaim claim, CancellationToken cancellationToken)
    {
        long next = numbers.LastOrDefault() + 1;
        try
        {
            using MemoryStream content = new(CheckedJson.Write(claim, ScheduleJson.Default.ChainClaim), writable: false);
            await store.PutAsync(NameOf(next), content, onlyIfAbsent: true, cancellationToken).ConfigureAwait(false);
        }
        catch (IOException)
        {
            if (await HasAsync(next, cancellationToken).ConfigureAwait(false))
                return;
            throw;
        }

        try
        {
            foreach (long old in numbers.SkipLast(KeptCount))
                await store.DeleteAsync(NameOf(old), cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // A write-once store keeps all claims.
        }
    }

    private string NameOf(long number) => string.Create(CultureInfo.InvariantCulture, $"{_prefix}{number:D12}");

    private async Task<byte[]?> FindAsync(long number, CancellationToken cancellationToken)
    {
        try
        {
            Stream stream = await store.OpenReadAsync(NameOf(number), cancellationToken: cancellationToken).ConfigureAwait(false);
            await using (stream.ConfigureAwait(false))
            {
                byte[] bytes = new byte[ClaimBytesMax];
                int length = await stream.ReadAtLeastAsync(bytes, bytes.Length, throwOnEndOfStream: false, cancellationToken)
                    .ConfigureAwait(false);
                return bytes[..length];
            }
        }
        catch (FileNotFoundException)
        {
            return null;
        }
    }
}
