using System.Diagnostics;
using System.Net;
using System.Net.Sockets;

namespace ShardForge.Samples.EntityFramework;

/// <summary>Starts three copies of the API, acts as their clients, and kills one copy.</summary>
internal static class Demonstration
{
    private const int NoteCount = 90;
    private const int AttemptsMax = 9;

    public static async Task RunAsync(bool keepsServing)
    {
        string folder = Directory.CreateTempSubdirectory("shardforge-notes-").FullName;
        string[] ports = FindPorts(3);

        // The copies inherit this variable, and admit only nodes that know it.
        Environment.SetEnvironmentVariable("NOTES_SECRET", System.Security.Cryptography.RandomNumberGenerator.GetHexString(64));
        Process[] copies = [.. ports.Select((_, number) => Process.Start(
            new ProcessStartInfo("dotnet", [typeof(Demonstration).Assembly.Location, $"{number}", folder, .. ports])
            {
                UseShellExecute = false,
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
            })!)];
        try
        {
            string?[] addresses = await Task.WhenAll(copies.Select(copy => copy.StandardOutput.ReadLineAsync()));
            Require(!addresses.Contains(null), $"three copies serve: {string.Join(", ", addresses)}");
            await UseAsync([.. addresses.Select(address => new Uri($"{address}/notes"))], copies[0]);
            if (keepsServing)
            {
                Console.WriteLine($"the search box is at {addresses[1]}; press Enter to stop");
                Console.ReadLine();
            }
        }
        finally
        {
            foreach (Process copy in copies)
            {
                copy.Kill();
                await copy.WaitForExitAsync();
                copy.Dispose();
            }

            Directory.Delete(folder, recursive: true);
        }
    }

    private static async Task UseAsync(Uri[] copies, Process first)
    {
        using HttpClient http = new(new SocketsHttpHandler { UseProxy = false });
        await Parallel.ForAsync(0, NoteCount, new ParallelOptions { MaxDegreeOfParallelism = 6 }, async (number, _) =>
        {
            if (number == NoteCount / 2)
            {
                first.Kill();
                Console.WriteLine($"killed {copies[0].Authority} in the middle of the writes");
            }

            await PostAsync(http, copies, number);
        });

        Note[] notes = (await http.GetFromJsonAsync<Note[]>(copies[1]))!, others = (await http.GetFromJsonAsync<Note[]>(copies[2]))!;
        Require(notes.Length == NoteCount && notes.SequenceEqual(others), $"both survivors have all {NoteCount} notes");
        using HttpResponseMessage fresh = await http.PutAsJsonAsync(copies[1], notes[0] with { Text = "edited" });
        using HttpResponseMessage stale = await http.PutAsJsonAsync(copies[2], notes[0] with { Text = "edited too" });
        Require(fresh.IsSuccessStatusCode && stale.StatusCode == HttpStatusCode.Conflict, "of two edits of one version, one is refused");
        Note[] found = (await http.GetFromJsonAsync<Note[]>(new Uri(copies[2], "search?words=editing")))!;
        Require(found is [{ Text: "edited" }], "a search for \"editing\" finds the note \"edited\"");
    }

    /// <summary>Tries the copies in turn, as a load balancer would. A conflict (409) means that an earlier attempt succeeded.</summary>
    private static async Task PostAsync(HttpClient http, Uri[] copies, int number)
    {
        Note note = new(Guid.NewGuid(), $"note {number}");
        for (int attempt = 0; ; attempt++)
        {
            try
            {
                using HttpResponseMessage answer = await http.PostAsJsonAsync(copies[(number + attempt) % copies.Length], note);
                if (answer.StatusCode != HttpStatusCode.Conflict)
                    answer.EnsureSuccessStatusCode();
                return;
            }
            catch (Exception error) when (error is HttpRequestException or SocketException && attempt < AttemptsMax)
            {
                // The next copy may be alive.
            }
        }
    }

    private static string[] FindPorts(int count)
    {
        List<TcpListener> listeners = [.. Enumerable.Range(0, count).Select(_ => new TcpListener(IPAddress.Loopback, 0))];
        listeners.ForEach(listener => listener.Start());
        string[] ports = [.. listeners.Select(listener => $"{((IPEndPoint)listener.LocalEndpoint).Port}")];
        listeners.ForEach(listener => listener.Dispose());
        return ports;
    }

    private static void Require(bool holds, string claim) =>
        Console.WriteLine(holds ? claim : throw new InvalidOperationException($"Not true: {claim}."));
}
